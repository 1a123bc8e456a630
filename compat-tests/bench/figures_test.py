"""What follows from raw rounds."""

import tempfile
import unittest
from pathlib import Path

from bench.figures import Figure, Result, Run, figure, rounded


class Figures(unittest.TestCase):
    def test_noise_that_meets_both_sides_leaves_the_ratio_alone(self) -> None:
        self.assertEqual(figure([(3, 1), (30, 10), (6, 2)]), Figure(6, 2, 3, 3, 3))

    def test_an_outlier_moves_no_quartile(self) -> None:
        self.assertEqual(figure([(ratio, 1) for ratio in (1, 2, 3, 4, 500)]).cells()[2], "3.0 (2.0–4.0)")

    def test_less_cpu_and_more_throughput_are_ahead(self) -> None:
        result = Result([[{"cpu": 3, "jit": 1, "throughput": 10}, {"cpu": 1, "jit": 0, "throughput": 20}]], steal=0)
        self.assertEqual({key: each.ratio for key, each in result.figures().items()}, {"cpu": 3, "throughput": 2})
        self.assertEqual(result.jit_share(), 0.25)

    def test_a_wide_spread_is_left_out_unless_kafka_is_ahead(self) -> None:
        self.assertTrue(Figure(1, 1, 0.9, 1, 1.1).is_published)
        self.assertFalse(Figure(1, 1, 0.8, 3, 9).is_published)
        self.assertTrue(Figure(1, 1, 0.2, 0.9, 9).is_published)

    def test_rounding_keeps_two_digits(self) -> None:
        self.assertEqual([rounded(value) for value in (0, 0.0534, 0.996, 9.96, 7149)], ["0.0", "0.053", "1.0", "10", "7,100"])

    def test_a_run_is_read_as_it_was_written(self) -> None:
        run = Run("abc", "a machine", {"produce": Result([[{"cpu": 3.25}, {"cpu": 1}]], 0.5, 1, 20, [0.01, 0])}, ["release"])
        with tempfile.TemporaryDirectory() as directory:
            path = Path(directory, "data/raw.json")
            run.write(path)
            self.assertEqual(Run.read(path), run)
