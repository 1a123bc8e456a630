"""The cells of the compatibility tables."""

import unittest

from rig import matrix


class Cells(unittest.TestCase):
    def test_a_cell_says_in_words_what_was_found(self):
        for operations, different, expected in (({"a": "ok", "b": "ok", "c": "skip"}, {"c"}, "2 pass"), ({"a": "ok"}, set(), "1 passes"),
                                                ({"a": "ok", "b": "ok"}, {"b"}, "1 passes, **1 differs**"),
                                                ({"a": "FAIL"}, set(), "1 fails with Kafka too"),
                                                ({"a": "skip"}, set(), "client lacks it"), ({}, set(), "not tested")):
            self.assertEqual(matrix.cell(operations, different), expected)
