"""Tests the comparison of stated limits with their constants."""

import unittest

from checks.source.limits import wrong_limits

SOURCE = """
pub const SHIFTED: usize = 256 << 20;
const PRODUCT: usize = 16 * 1024;
const COUNT: u64 = 2_000_000;
const WAIT: Duration = Duration::from_secs(30);
const DERIVED: usize = 10 * COUNT;
"""


def problems(stated: str, name: str) -> list[str]:
    return wrong_limits(f"| A limit | {stated}<!--a.rs:{name}--> |", lambda _: SOURCE)


class Limits(unittest.TestCase):
    def test_equal_numbers_pass_in_any_unit(self) -> None:
        for stated, name in [("256 MiB", "SHIFTED"), ("16 KiB", "PRODUCT"), ("16,384", "PRODUCT"), ("2 million", "COUNT"), ("30 seconds", "WAIT")]:
            self.assertEqual(problems(stated, name), [])

    def test_another_number_is_reported(self) -> None:
        self.assertEqual(problems("256 MB", "SHIFTED"), ["SHIFTED in a.rs is 268,435,456, but the page says 256 MB"])

    def test_what_cannot_be_compared_is_reported(self) -> None:
        for name in "GONE", "DERIVED":
            self.assertEqual(problems("10", name), [f"{name} in a.rs is missing, or is not a plain number"])
        self.assertEqual(problems("30 years", "WAIT"), ["the comment for WAIT in a.rs does not follow a number"])
