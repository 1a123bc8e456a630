"""What the published tables may claim about raw results."""

import contextlib
import io
import random
import shutil
import tempfile
import unittest
from pathlib import Path

from bench import comparison, headline, page, report
from rig import software


def raw(*rows):
    return "\n".join(["| figure | Kafka 4.4.0, warm | Ottla | times better |", "|---|---|---|---|", *(f"| {row} |" for row in rows)])


def verdicts(block, *rows):
    return [each.verdict() for each in comparison.read(block, raw(*rows))]


class Rounding(unittest.TestCase):
    def test_measurements_have_two_digits_and_counts_stay(self):
        cells = ["8,364", "0.00462", "99.7", "2.75", "0", "-3.14", "1e+03", "", "353, worst 492 of 125"]
        self.assertEqual([comparison.rounded(cell) for cell in cells], ["8,400", "0.0046", "100", "2.8", "0", "-3.1", "1,000", "", "350, worst 490 of 125"])

    def test_any_number_is_read_back_within_its_rounding(self):
        generator = random.Random(1)
        for _ in range(1000):
            value = 10 ** generator.uniform(-7, 9)
            text = comparison.two_digits(value)
            self.assertLessEqual(len(text.replace(",", "").replace(".", "").strip("0")), 2, text)
            self.assertAlmostEqual(comparison.numbers(text)[0] / value, 1, delta=0.05)


class Verdicts(unittest.TestCase):
    def test_the_winner_has_more_of_a_rate_and_less_of_a_cost(self):
        self.assertEqual(verdicts("security", "a, MB/s | 10 | 25 | 2.5", "b, CPU s/GB | 10 | 25 | 0.4 [0.333–0.5]", "logins/s, with TLS | 1 | 2 | 2"),
                         ["Ottla, 2.5 times", "Kafka, 2.5 times (2–3)", "Ottla, 2 times"])

    def test_a_range_that_includes_one_and_a_small_difference_are_level(self):
        self.assertEqual(verdicts("any", "a | 5 | 1 | 5 [0.995–75]", "b | 7 | 6 | 1.17 [1–1.6]", "c | 1 | 2 | 0.5 [0.2–2]", "d | 3.19 | 3.07 | 1.04"), ["level"] * 4)

    def test_a_wide_range_stands_without_its_median(self):
        self.assertEqual(verdicts("any", "a | 2.26 | 0.0415 | 54.5 [2.74–821]"), ["Ottla, 2.7 to 820 times"])

    def test_only_the_load_that_saturates_a_broker_loses_its_ratios(self):
        self.assertEqual(verdicts("latency", "fast p50, ms | 2 | 1 | 2", "fast p99, ms | 186 | 1 | 186", "slow p99, ms | 4 | 2 | 2", "b p99, ms | 1 | 200 | 0.005"),
                         [*["no ratio: Kafka saturated"] * 2, "Ottla, 2 times", "no ratio: Ottla saturated"])

    def test_each_sign_of_saturation_counts(self):
        for block, row in (("transactions", "small transaction p99, ms | 4,412 | 0.8 | 5,458"),
                           ("wide-fetches", "9990 partitions end to end p99, ms | 219 | 0.3 | 756"),
                           ("group-protocols", "10,000 groups, answered requests % | 71.9 | 100 | "),
                           ("replication", "16 KB at 16 MB/s, three replicas, CPU s/GB | 60 | 25 | 2.4")):
            self.assertEqual(verdicts(block, row), ["no ratio: Kafka saturated"], block)

    def test_the_setup_earns_no_ratio(self):
        self.assertEqual(verdicts("start", "first acknowledged record, ms | 8,364 | 20.1 | 417"), ["Ottla"])
        self.assertEqual(verdicts("cluster", "kill -9, s | 9, worst 10 of 3 | 0.1, worst 11 of 5 | "), ["Ottla"])
        self.assertEqual(verdicts("image", "image, compressed, MB | 107 | 16.6 | ", "alone |  | 3 | ", "zero | 1 | 0 | "), [""] * 3)

    def test_the_warm_kafka_counts(self):
        [row] = comparison.read("any", "| figure | Kafka, cold | Kafka, warm | Ottla |\n|---|---|---|---|\n| consume, MB/s | 1 | 1,000 | 2,500 |")
        self.assertEqual(row.cells(), ["1,000", "2,500", "Ottla, 2.5 times"])


class Pages(unittest.TestCase):
    def test_kafkas_section_has_its_better_medians_even_if_level_or_omitted(self):
        block = raw("a p99.9, ms | 1 | 9 | 0.11 [0.1–2]", "b | 2 | 1 | 2", "c | 1 | 2 | 0.5")
        self.assertEqual(list(page.rows(report.short_block("any", block))), ["b", "c"])
        self.assertEqual(report.kafka_ahead({"any": block}, {"any": "there"}).splitlines()[2:],
                         ["| [any](#there) | c | 1 | 2 | Kafka, 2 times |", "| [any](#there) | a p99.9, ms | 1 | 9 | level |"])

    def test_a_limit_is_shown_and_not_compared(self):
        block = report.table(["figure", "Kafka 4.4.0, warm", "Ottla", report.LIMIT, "times better"], [["a, s", "8", "2", "1.23", "4"]])
        self.assertEqual(report.short_block("any", block).splitlines()[-1], "| a, s | 8 | 2 | Ottla, 4 times | 1.2 |")

    def test_a_merged_table_names_what_affected_each_benchmark(self):
        note = "\n\n3 rounds. The JIT compiler had at most 15% of Kafka's CPU time. Disturbed: Ottla (6% of a core)."
        self.assertEqual(report.merged_block({"one": raw("a | 1 | 1 | 1", "b | 2 | 2 | 1") + note, "two": ""}).splitlines()[2:],
                         ["| **one**, 3 rounds, disturbed, still compiling | a | 1 | 1 | level |", "|  | b | 2 | 2 | level |",
                          "| **two** | Not measured in this run. |  |  |  |"])

    def test_the_headline_is_short_and_warns_of_a_renamed_row(self):
        self.assertLessEqual(len(headline.ROWS), 6)
        with contextlib.redirect_stdout(io.StringIO()) as output:
            self.assertEqual(headline.pick({"start": raw("RSS, MiB | 2 | 1 | 2")}), [])
        self.assertIn("memory, MiB", output.getvalue())

    def test_the_published_pages_follow_from_the_raw_results(self):
        with tempfile.TemporaryDirectory() as directory:
            target = shutil.copytree(software.REPOSITORY / "docs", Path(directory, "docs")) / "performance.md"
            readme = Path(shutil.copy(software.REPOSITORY / "README.md", directory))
            published = [target.read_text(), readme.read_text()]
            report.write(target)
            report.quote(target, readme)
            self.assertEqual([target.read_text(), readme.read_text()], published, "run compat-tests/bench/all with --from-raw")
