"""Writes the two pages of benchmarks, the chart and the README's headline from a run. Only the blocks between `<!-- name -->` comments change."""

import re
import statistics
from collections.abc import Sequence
from pathlib import Path

from bench import chart
from bench.figures import BUILDS, START, Figure, Run, rounded, table
from bench.loads import LOADS, Load

RAW = "docs/data/performance.json"
PAGE = "docs/reference/benchmarks.md"
MORE_RESULTS = "compat-tests/bench/README.md"
CHART = "docs/images/performance.svg"
BLOCK = re.compile(r"<!-- ([\w-]+) -->.*?<!-- /\1 -->", re.DOTALL)
MEASURES = {"throughput": "Throughput (MB/s)", "p50": "Median latency (ms)", "p99": "99th percentile (ms)",
            "start": "Time to the first acknowledged record (ms)", "memory": "Memory when idle (MiB)"}


def measured(run: Run) -> dict[str, Load]:
    return {name: load for name, load in LOADS.items() if name in run.results}


def headline(run: Run) -> str:
    """The README has one set of figures, that of the first build, which is the one that its readers compile."""
    if START not in run.results:
        return ""
    build = run.builds[0]
    start, memory = (run.figures(START)[key][build] for key in ("start", "memory"))
    return (f"Ottla's {BUILDS[build]} acknowledges its first record **{rounded(start.candidate)} ms** after you start it, and uses "
            f"**{rounded(memory.candidate)} MiB** of memory when idle.\n"
            f"Kafka 4.4.0, with its default heap, needs {rounded(start.reference / 1000)} s and {rounded(memory.reference)} MiB.")


def compared(run: Run) -> list[str]:
    """The headers above `cells`."""
    return ["Kafka", *(head for build in run.builds for head in (f"Ottla, {BUILDS[build]}", "Times better"))]


def cells(figures: dict[str, Figure], hides_noise: bool = False) -> list[str]:
    """Kafka's value, and then the value and the ratio of each build."""
    row = [rounded(next(iter(figures.values())).reference)]
    for figure in figures.values():
        row += ["too noisy", ""] if hides_noise and not figure.is_published else figure.cells()[1:]
    return row


def start_table(run: Run) -> str:
    figures = run.figures(START) if START in run.results else {}
    return table(["Measure", *compared(run)], [[MEASURES[key], *cells(each)] for key, each in figures.items()])


def cpu_table(run: Run) -> str:
    return table(["Workload", *compared(run)], [[load.title, *cells(run.figures(name)["cpu"])] for name, load in measured(run).items()])


def speed_table(run: Run, keys: Sequence[str]) -> str:
    rows = [[load.title, MEASURES[key], *cells(figures, hides_noise=True)]
            for name, load in measured(run).items() for key, figures in run.figures(name).items()
            if key in keys and any(figure.is_published for figure in figures.values())]
    return table(["Workload", "Measure", *compared(run)], rows)


def noise_table(run: Run) -> str:
    rows = [[load.title, f"{run.results[name].jit_share():.0%}", f"{run.results[name].steal:.0%}"] for name, load in measured(run).items()]
    return table(["Workload", "JIT compiler's share of Kafka's CPU time", "Steal time"], rows)


def setup(run: Run) -> str:
    sentences = [f"Machine: {run.machine}."]
    results = {load: run.results[name] for name, load in measured(run).items()}
    if counts := sorted({len(result.rounds) for result in results.values()}):
        sentences.append(f"Each workload ran for {counts[0]}{f' to {counts[-1]}' if counts[1:] else ''} rounds.")
    if idle := [result.idle for load, result in results.items() if load.nodes == 1]:
        kafka, *shares = [f"{statistics.median(side):.1%}" for side in zip(*idle)]
        ottla = " and ".join(f"{share} with the {BUILDS[build]}" for build, share in zip(run.builds, shares))
        sentences.append(f"While idle, a Kafka broker used {kafka} of a core, and Ottla used {ottla}.")
    sentences += [f"The {label} was not measured in this run." for build, label in BUILDS.items() if build not in run.builds]
    if missing := [name for name in (START, *LOADS) if name not in run.results]:
        sentences.append(f"These workloads were not measured: {', '.join(missing)}.")
    return "\n".join(sentences)


def fill(text: str, blocks: dict[str, str]) -> str:
    def filled(block: re.Match[str]) -> str:
        name = block[1]
        return f"<!-- {name} -->\n\n{blocks[name]}\n\n<!-- /{name} -->" if name in blocks else block[0]

    return BLOCK.sub(filled, text)


def render(run: Run, repository: Path) -> dict[str, str]:
    """The new text of each file."""
    blocks = {PAGE: {"startup": start_table(run), "cpu": cpu_table(run), "setup": setup(run)},
              MORE_RESULTS: {"throughput": speed_table(run, ["throughput"]), "latency": speed_table(run, ["p50", "p99"]), "noise": noise_table(run)},
              "README.md": {"headline": headline(run)}}
    files = {name: fill((repository / name).read_text(), own) for name, own in blocks.items()}
    return files | {CHART: chart.draw(run.builds, {load.title: run.figures(name)["cpu"] for name, load in measured(run).items()})}


def write(run: Run, repository: Path) -> None:
    for name, text in render(run, repository).items():
        (repository / name).write_text(text)
