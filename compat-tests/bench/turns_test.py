"""Which rounds are run, and which count."""

import itertools
import unittest
from collections.abc import Iterable
from unittest.mock import patch

from bench.turns import MIN_ROUNDS, Plan, alternate


def turns(plan: Plan, shares_of_others: Iterable[float], sides: int = 2) -> list[list[float]]:
    """For each round that counts, when each side had its turn. The host takes half of the time."""
    clock = itertools.count()
    with patch("bench.neighbours.Neighbours") as watch:
        watch.return_value.share.side_effect = shares_of_others
        watch.return_value.steal.return_value = 0.5
        result = alternate([lambda: {"turn": next(clock)}] * sides, plan)
    return [[sample["turn"] for sample in pair] for pair in result.rounds]


class Turns(unittest.TestCase):
    def test_the_order_alternates(self) -> None:
        self.assertEqual(turns(Plan(3), [0, 0, 0]), [[0, 1], [3, 2], [4, 5]])

    def test_each_of_three_sides_gets_each_place(self) -> None:
        self.assertEqual(turns(Plan(3), [0, 0, 0], sides=3), [[0, 1, 2], [5, 3, 4], [7, 8, 6]])

    def test_a_disturbed_round_is_repeated_in_the_same_order(self) -> None:
        self.assertEqual(turns(Plan(2), [0, 1, 0]), [[0, 1], [5, 4]])

    def test_a_busy_machine_is_refused_unless_accepted(self) -> None:
        with self.assertRaisesRegex(RuntimeError, "other processes disturbed"):
            turns(Plan(3), itertools.repeat(1))
        self.assertEqual(len(turns(Plan(3, accepts_neighbours=True), itertools.repeat(1))), 3)

    def test_a_late_load_gets_enough_rounds_despite_a_disturbance(self) -> None:
        self.assertEqual(len(turns(Plan(15, deadline=0), [1] + [0] * 15)), MIN_ROUNDS)
