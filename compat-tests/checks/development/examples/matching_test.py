"""Which outputs pass for the ones that a page shows, and which do not."""

import base64
import random
import unittest

from checks.development.examples.matching import matches, screen_lines

WORDS = ("orders", "0", "17", "a.b", "(x)", "[1]", "*", "\\", "$", "|", "é", "45 s")


def random_lines(chance: random.Random) -> list[str]:
    return [" ".join(chance.choices(WORDS, k=chance.randint(1, 4))) for _ in range(chance.randint(1, 6))]


class Matching(unittest.TestCase):
    def test_values_that_vary_match(self) -> None:
        for shown, real in (("is ready in 12 ms", "is ready in 1.5 s"), ("127.0.0.1:34155", "127.0.0.1:60001"), ("localhost:34155", "localhost:40000"),
                            ("17:09:32 Hint", "08:00:01 Hint"), ("GROUP   LAG", "GROUP LAG")):
            self.assertTrue(matches([shown], [real]), shown)

    def test_real_differences_do_not_match(self) -> None:
        for shown, real in (("Timed out after 45 s", "Timed out after 10 s"), ("TopicDeletionException", "InvalidRecordException"),
                            ("OrderCreatedEventsView", "OrderDeletedEventsView"), ("orders:0:30000", "orders:0:40000"),
                            ('{"timeout":30000}', '{"timeout":45000}'), ("localhost:9092", "localhost:9093"), ("17:09:32", "HtbaBDKIRkGDgvN8t0bCNw")):
            self.assertFalse(matches([shown], [real]), shown)

    def test_no_output_matches_only_no_output(self) -> None:
        for any_order in (False, True):
            self.assertTrue(matches([], [""], any_order=any_order))
            self.assertFalse(matches([], ["a warning"], any_order=any_order))
            self.assertFalse(matches(["book"], [], any_order=any_order))

    def test_a_shortened_line_leaves_a_complete_line_its_partner(self) -> None:
        self.assertTrue(matches(["orders ...", "orders 0"], ["orders 0", "orders 1"], any_order=True))

    def test_a_terminal_shows_no_colours_and_the_last_state_of_a_line(self) -> None:
        self.assertEqual(screen_lines("\x1b[1mbook\x1b[0m\r\n1%\r100%\r\n\r\n"), ["book", "100%"])

    def test_any_id_matches_another(self) -> None:
        chance = random.Random(1)
        for _ in range(2000):
            real = base64.urlsafe_b64encode(chance.randbytes(16)).decode().rstrip("=")
            self.assertTrue(matches(["ID HtbaBDKIRkGDgvN8t0bCNw"], [f"ID {real}"]), real)

    def test_an_output_matches_itself_shortened_or_shuffled(self) -> None:
        chance = random.Random(2)
        for _ in range(300):
            lines = random_lines(chance)
            start, end = sorted(chance.choices(range(len(lines) + 1), k=2))
            self.assertTrue(matches(lines, lines), lines)
            self.assertTrue(matches([*lines[:start], "...", *lines[end:]], lines), lines)
            self.assertTrue(matches(lines, chance.sample(lines, len(lines)), any_order=True), lines)

    def test_a_changed_missing_or_repeated_line_is_noticed(self) -> None:
        chance = random.Random(3)
        for _ in range(300):
            lines = random_lines(chance)
            at = chance.randrange(len(lines))
            for replacement in ([f"{lines[at]}x"], [], [lines[at]] * 2):
                real = [*lines[:at], *replacement, *lines[at + 1:]]
                self.assertFalse(matches(lines, real) or matches(lines, real, any_order=True), (lines, real))
