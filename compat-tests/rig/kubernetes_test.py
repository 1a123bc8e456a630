"""Tests of how helm and kubectl are run."""

import unittest

from rig.kubernetes import output_of


class Output(unittest.TestCase):
    def test_a_warning_stays_out_of_the_result(self):
        self.assertEqual(output_of(["/bin/sh", "-c", "echo Warning >&2; echo {}"], {}), "{}\n")

    def test_a_failure_tells_its_reason(self):
        with self.assertRaisesRegex(RuntimeError, "ended with 3\nrefused"):
            output_of(["/bin/sh", "-c", "echo refused >&2; exit 3"], {})
