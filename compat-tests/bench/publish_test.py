"""The page, the chart and the headline."""

import unittest
from xml.etree import ElementTree

from bench import publish
from bench.figures import START, Result, Run
from bench.loads import LOADS
from rig.software import REPOSITORY


def made_up_run() -> Run:
    """No figure is left out of it, so it gives the longest page."""
    run = Run("abc1234", "Intel(R) Xeon(R) Processor @ 2.00GHz, 2 cores, 24 GiB, Linux 7.3.0, openjdk 17.0.15", builds=["release", "dist"])
    run.results[START] = Result([[{"start": 5000, "memory": 400}, {"start": 30, "memory": 16}, {"start": 20, "memory": 10}]], 0)
    for number, (name, load) in enumerate(LOADS.items(), 1):
        keys = ["cpu", "jit", *(["throughput"] if load.mode in ("produce", "consume") else ["p50", "p99"])]
        rounds = [[dict.fromkeys(keys, number * noise), dict.fromkeys(keys, 2.0), dict.fromkeys(keys, 1.0)] for noise in (0.6, 0.7, 0.9)]
        run.results[name] = Result(rounds, 0.1, idle=[0.01, 0.002, 0.001])
    return run


class Publish(unittest.TestCase):
    def test_only_known_blocks_change(self) -> None:
        text = "a\n<!-- x -->\nold\n<!-- /x -->\nb\n<!-- y -->kept<!-- /y -->"
        self.assertEqual(publish.fill(text, {"x": "new"}), text.replace("old", "\nnew\n"))

    def test_the_chart_has_every_load_and_build(self) -> None:
        chart = ElementTree.fromstring(publish.render(made_up_run(), REPOSITORY)[publish.CHART])
        self.assertLessEqual({load.title for load in LOADS.values()} | {"Ottla, release build", "Ottla, profile-guided build"}, set(chart.itertext()))

    def test_the_headline_has_only_the_release_build(self) -> None:
        self.assertRegex(publish.headline(made_up_run()), r"^Ottla's release build .*30 ms.*16 MiB.*\nKafka .* 5.0 s and 400 MiB.$")

    def test_every_block_of_the_pages_is_written(self) -> None:
        files = publish.render(made_up_run(), REPOSITORY)
        for name, blocks in (publish.PAGE, ["startup", "cpu", "setup"]), (publish.MORE_RESULTS, ["throughput", "latency", "noise"]):
            self.assertEqual(publish.BLOCK.findall(files[name]), blocks)
            for block in publish.BLOCK.finditer(files[name]):
                self.assertNotIn(block[0], (REPOSITORY / name).read_text())

    def test_each_build_has_its_own_figures_and_the_release_build_leads(self) -> None:
        table = publish.start_table(made_up_run())
        self.assertIn("| Kafka | Ottla, release build | Times better | Ottla, profile-guided build | Times better |", table)
        self.assertIn("| 400 | 16 | 25 (25–25) | 10 | 40 (40–40) |", table)

    def test_the_page_names_loads_that_failed(self) -> None:
        run = made_up_run()
        del run.results[START]
        del run.results["flush"]
        self.assertIn("not measured: start, flush.", publish.render(run, REPOSITORY)[publish.PAGE])

    @unittest.skipUnless((REPOSITORY / publish.RAW).exists(), "no run is published")
    def test_the_published_files_follow_from_the_raw_data(self) -> None:
        for name, text in publish.render(Run.read(REPOSITORY / publish.RAW), REPOSITORY).items():
            self.assertEqual((REPOSITORY / name).read_text(), text, "run compat-tests/bench/all --from-raw")
