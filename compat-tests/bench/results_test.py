"""Resuming a run, the refusal to mix runs, and the page that is written from one."""

import shutil
import subprocess
import tempfile
import unittest
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

from bench import headline, page, report, scenarios
from bench.results import Identity, Mixed, Results, commit, linked_images
from rig import software

PUBLISHED = software.REPOSITORY / "docs/performance.md"
IDENTITY = Identity("abc1234", "0" * 64, False, "Some CPU, 2 cores", "one", "")
MACHINE = {"processor": "Some CPU", "cores": 2, "kernel": "6.1", "java": 'openjdk version "17.0.15" 2025-04-15'}
START = """| figure | Kafka 4.4.0, cold | Ottla | times better |
|---|---|---|---|
| first acknowledged record, ms | 4,000 | 8 | 500 [400–600] |
| memory, MiB | 300 | 15 | 20 |"""


def setup(binary=None):
    with patch("bench.page.machine", lambda: MACHINE):
        return page.setup(binary)


class WithResults(unittest.TestCase):
    def setUp(self):
        self.directory = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.directory)
        self.results = Results(self.directory / "results")
        self.results.begin(IDENTITY)


class Resuming(WithResults):
    def test_only_steps_without_a_result_are_open(self):
        page.write(self.results.page, "start", START)
        again = Results(self.results.directory)
        again.begin(IDENTITY)
        self.assertEqual(again.open_steps(["latency", "start", "cluster"]), ["latency", "cluster"])
        again.forget("start")
        self.assertEqual(again.open_steps(["start"]), ["start"])

    def test_a_write_that_is_interrupted_keeps_the_earlier_results(self):
        def half(path, text):
            path.write_bytes(text.encode()[:10])
            raise KeyboardInterrupt

        page.write(self.results.page, "start", START)
        with patch.object(Path, "write_text", half), self.assertRaises(KeyboardInterrupt):
            page.write(self.results.page, "latency", START)
        self.assertEqual(self.results.blocks(), {"start": START})

    def test_each_difference_is_refused_and_named(self):
        page.write(self.results.page, "start", START)
        for key in ("commit", "binary", "prebuilt", "machine", "host", "options"):
            with self.subTest(key), self.assertRaisesRegex(Mixed, f"another run:\n  {key}: .*'other' now\nRemove"):
                self.results.begin(replace(IDENTITY, **{key: "other"}))
        self.assertEqual((self.results.identity(), self.results.blocks()), (IDENTITY, {"start": START}))

    def test_results_of_unknown_origin_are_refused(self):
        page.write(self.results.page, "start", START)
        (self.results.directory / "identity.json").unlink()
        self.assertRaises(Mixed, self.results.begin, IDENTITY)

    def test_a_run_without_results_binds_nobody(self):
        self.results.begin(other := replace(IDENTITY, commit="other"))
        self.assertEqual(self.results.identity(), other)

    def test_the_commit_is_that_of_the_brokers_sources(self):
        def after_a_change_of(name, committed=True):
            (self.directory / name).write_text(name + str(committed))
            for words in (["add", name], ["-c", "user.name=t", "-c", "user.email=t@t", "commit", "--no-gpg-sign", "-m", name]) if committed else ():
                subprocess.run(["git", *words], cwd=self.directory, check=True, capture_output=True)
            return commit(self.directory)

        subprocess.run(["git", "init"], cwd=self.directory, check=True, capture_output=True)
        first = after_a_change_of("Cargo.toml")
        self.assertEqual(after_a_change_of("README.md"), first)
        self.assertIn(f"{first} with uncommitted changes", after_a_change_of("Cargo.toml", committed=False))
        self.assertNotIn(first, second := after_a_change_of("Cargo.lock"))
        (self.directory / "crates").mkdir()
        self.assertNotEqual(after_a_change_of("crates/lib.rs"), second)


class Publishing(WithResults):
    def setUp(self):
        super().setUp()
        self.page = Path(shutil.copytree(PUBLISHED.parent, self.directory / "docs"), PUBLISHED.name)
        self.steps = [name for name in page.blocks(report.raw_path(self.page)) if name != "setup"]

    def publish(self, **blocks):
        for name, text in blocks.items():
            page.write(self.results.page, name, text)
        self.results.publish(self.page, self.steps, "The method.")
        return self.page.read_text()

    def test_no_figure_or_setup_of_an_earlier_run_is_left(self):
        prose = page.BLOCK.sub("", self.page.read_text())
        text = self.publish(start=f"{START}\n\nSetup: {setup()} One round.", security=f"{START}\n\n{setup('binary')}")
        blocks = page.blocks(report.raw_path(self.page))
        self.assertEqual((blocks["start"], blocks["security"]), (f"{START}\n\nOne round.", START))
        self.assertTrue(all(blocks[name].startswith("Not measured") for name in self.steps if name not in ("start", "security")))
        self.assertEqual(text.count("Not measured"), len(self.steps) - 2)
        self.assertEqual([text.count(word) for word in ("abc1234", "Some CPU", "The method.", "Setup:", "Xeon", "EPYC", "¹")], [1, 1, 1, 0, 0, 0, 0])
        self.assertEqual(page.BLOCK.sub("", text), prose)
        self.assertEqual(self.publish(), text)

    def test_plots_are_those_of_the_run_and_other_images_stay(self):
        (self.results.directory / "images").mkdir()
        (self.results.directory / "images/performance-new.svg").write_text("<svg/>")
        self.publish(start=f"{START}\n\n![new](images/performance-new.svg)")
        self.assertEqual({f"images/{path.name}" for path in self.page.parent.glob("images/*.svg")}, {"images/performance-new.svg"})
        self.assertTrue((self.page.parent / "images/records.png").exists())

    def test_the_readme_links_to_the_tables(self):
        self.publish(start=START)
        readme = self.directory / "README.md"
        readme.write_text("before\n<!-- headline -->\nold\n<!-- /headline -->\nafter\n")
        report.quote(self.page, readme)
        self.assertRegex(readme.read_text(), r"\(docs/performance.md#start-and-memory-at-rest\) \| at rest.* 15 \| Ottla, 20 times \|\n\n<!-- /headline -->\nafter")

    def test_a_run_without_results_leaves_the_page_alone(self):
        self.assertRaises(Mixed, self.publish)
        self.assertEqual(self.page.read_text(), PUBLISHED.read_text())

    def test_a_trial_and_a_prebuilt_binary_are_named(self):
        self.results.begin(replace(IDENTITY, prebuilt=True, options="--quick"))
        self.assertRegex(self.publish(start=START), r"a prebuilt binary \(SHA-256 0+\).*a trial with `--quick`")


class Scenarios(unittest.TestCase):
    def test_the_page_has_a_block_for_each_and_all_its_plots(self):
        self.assertLessEqual({*scenarios.PUBLISHED, *headline.BLOCKS}, {*page.blocks(PUBLISHED), *report.SHOWN_IN})
        self.assertEqual(linked_images(PUBLISHED), {f"images/{path.name}" for path in PUBLISHED.parent.glob("images/performance-*")})

    def test_old_names_are_accepted(self):
        old = [*(f"s{number}" for number in range(1, 14)), "s2-small", "s2-compressed", "s2-partitions", "s3-librdkafka", "s12-unflushed"]
        self.assertEqual(len({scenarios.current_name(name) for name in old} & set(scenarios.SCENARIOS)), len(old))

    def test_a_shared_kafka_is_warmed_once(self):
        together, alone = scenarios.expected_seconds(["records-1kb", "latency"]), scenarios.expected_seconds(["latency"])
        self.assertEqual(alone["latency"] - together["latency"], scenarios.KAFKA_START_SECONDS + scenarios.FIRST_WARM_UPS * scenarios.WARM_UP)
