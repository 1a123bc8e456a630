"""The page, the chart and the headline."""

import unittest
from xml.etree import ElementTree

from bench import publish
from bench.figures import START, Result, Run
from bench.loads import LOADS
from rig.software import REPOSITORY


def made_up_run() -> Run:
    """No figure is left out of it, so it gives the longest page."""
    run = Run("abc1234", "Intel(R) Xeon(R) Processor @ 2.00GHz, 2 cores, 24 GiB, Linux 7.3.0, openjdk 17.0.15")
    run.results[START] = Result([[{"start": 5000, "memory": 400}, {"start": 20, "memory": 10}]], 0)
    for number, (name, load) in enumerate(LOADS.items(), 1):
        keys = ["cpu", "jit", *(["throughput"] if load.mode in ("produce", "consume") else ["p50", "p99"])]
        rounds = [[dict.fromkeys(keys, number * noise), dict.fromkeys(keys, 1.0)] for noise in (0.6, 0.7, 0.9)]
        run.results[name] = Result(rounds, 0.1, idle=[0.01, 0.001])
    return run


class Publish(unittest.TestCase):
    def test_only_known_blocks_change(self) -> None:
        text = "a\n<!-- x -->\nold\n<!-- /x -->\nb\n<!-- y -->kept<!-- /y -->"
        self.assertEqual(publish.fill(text, {"x": "new"}), text.replace("old", "\nnew\n"))

    def test_the_chart_has_every_load(self) -> None:
        chart = ElementTree.fromstring(publish.render(made_up_run(), REPOSITORY)[publish.CHART])
        self.assertLessEqual({load.title for load in LOADS.values()}, set(chart.itertext()))

    def test_the_page_names_loads_that_failed(self) -> None:
        run = made_up_run()
        del run.results[START]
        del run.results["flush"]
        self.assertIn("Not measured: start, flush.", publish.render(run, REPOSITORY)[publish.PAGE])

    @unittest.skipUnless((REPOSITORY / publish.RAW).exists(), "no run is published")
    def test_the_published_files_follow_from_the_raw_data(self) -> None:
        for name, text in publish.render(Run.read(REPOSITORY / publish.RAW), REPOSITORY).items():
            self.assertEqual((REPOSITORY / name).read_text(), text, "run compat-tests/bench/all --from-raw")
