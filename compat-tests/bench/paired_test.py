"""The order of rounds, the limit of time, and the refusal of disturbed results."""

import itertools
import unittest

from bench import paired


class Paired(unittest.TestCase):
    def test_the_builds_take_turns_and_a_drift_cancels_out(self):
        speeds = itertools.count(10)
        found = paired.pairs(lambda: {"s": next(speeds)}, lambda: {"s": 2 * next(speeds)}, 4)
        self.assertEqual([(pair.before["s"], pair.after["s"]) for pair in found], [(10, 22), (13, 24), (14, 30), (17, 32)])
        self.assertEqual(list(paired.table(found, "{:.1f}".format))[-1], "| s | 13.5 | 27.0 | 2.0 (1.8–2.2) |")

    def test_no_pair_ends_after_three_minutes(self):
        rounds = []
        found = paired.pairs(*[lambda: rounds.append(40) or {"s": 1}] * 2, 5, now=lambda: sum(rounds))
        self.assertEqual((len(found), sum(rounds)), (2, 160))

    def test_disturbed_rounds_give_no_result(self):
        with self.assertRaises(paired.Disturbed):
            paired.pairs(lambda: {"s": 1}, lambda: None, 5, now=itertools.count(0, 20).__next__)
