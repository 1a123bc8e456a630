"""Whose work disturbs a measurement."""

import os
import subprocess
import sys
import unittest
from unittest.mock import patch

from bench import neighbours


@unittest.skipUnless(sys.platform == "linux", "reads /proc")
class Others(unittest.TestCase):
    def test_descendants_are_ours_and_the_parent_is_not(self):
        with subprocess.Popen(["sh", "-c", "exec 3<&0; cat <&3 & echo $!; wait"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as shell:
            grandchild = shell.stdout.readline().strip()
            self.assertLessEqual({grandchild, str(shell.pid)}, neighbours.ours(neighbours.processes()))
            self.assertNotIn(grandchild, neighbours.others())
        self.assertNotIn(str(os.getppid()), neighbours.ours(neighbours.processes()))

    def test_the_share_has_new_processes_and_only_the_growth_of_old_ones(self):
        with patch.object(neighbours, "others", side_effect=[{"1": 50, "2": 9}, {"1": 51, "3": 2}]), patch("time.monotonic", side_effect=[0, 10]):
            self.assertAlmostEqual(neighbours.Neighbours().share(), 0.3)

    def test_the_advice_names_who_used_the_most_meanwhile(self):
        with patch.object(neighbours, "others", side_effect=[{"1": 90, "7": 50}, {"1": 91, "7": 53}]):
            self.assertIn("process 7", neighbours.Neighbours().advice())
