"""Writes the performance page, its chart and the README's headline from a run. Only the blocks between `<!-- name -->` comments change."""

import re
import statistics
from pathlib import Path

from bench import chart
from bench.figures import START, UNITS, Result, Run, rounded, table
from bench.loads import LOADS, Load

RAW = "docs/data/performance.json"
PAGE = "docs/performance.md"
CHART = "docs/images/performance.svg"
BLOCK = re.compile(r"<!-- ([\w-]+) -->.*?<!-- /\1 -->", re.DOTALL)
COMPARED = ("Kafka", "Ottla", "ratio")


def measured(run: Run) -> list[tuple[Load, Result]]:
    return [(load, run.results[name]) for name, load in LOADS.items() if name in run.results]


def headline(run: Run) -> str:
    if START not in run.results:
        return ""
    figures = run.results[START].figures()
    start = figures["start"]
    memory = figures["memory"]
    return (f"Ottla acknowledges its first record **{rounded(start.candidate)} ms** after its start, and rests in **{rounded(memory.candidate)} MiB** "
            f"of memory. Kafka 4.4.0, with its default heap, needs {rounded(start.reference / 1000)} s and {rounded(memory.reference)} MiB.")


def cpu_table(run: Run) -> str:
    rows = [[load.title, *result.figures()["cpu"].cells(), f"{result.jit_share():.0%}", f"{result.steal:.0%}"] for load, result in measured(run)]
    return table(["load", *COMPARED, "JIT", "steal"], rows)


def speed_table(run: Run) -> str:
    rows = []
    for load, result in measured(run):
        title = load.title
        for key, figure in result.figures().items():
            if key != "cpu" and figure.is_published:
                rows.append([title, UNITS[key], *figure.cells()])
                title = ""
    return table(["load", "figure", *COMPARED], rows)


def setup(run: Run) -> str:
    sentences = [f"Ottla is commit {run.commit}, on {run.machine}."]
    if counts := sorted({len(result.rounds) for _, result in measured(run)}):
        sentences.append(f"Each load has {counts[0]}{f' to {counts[-1]}' if counts[1:] else ''} rounds.")
    if idle := [result.idle for load, result in measured(run) if load.nodes == 1]:
        shares = [f"{statistics.median(side):.1%}" for side in zip(*idle)]
        sentences.append(f"Between slices, one node of Kafka uses {shares[0]} of a core, and one of Ottla {shares[1]}.")
    if missing := [name for name in (START, *LOADS) if name not in run.results]:
        sentences.append(f"Not measured: {', '.join(missing)}.")
    return "\n".join(sentences)


def fill(text: str, blocks: dict[str, str]) -> str:
    def filled(block: re.Match[str]) -> str:
        name = block[1]
        return f"<!-- {name} -->\n\n{blocks[name]}\n\n<!-- /{name} -->" if name in blocks else block[0]

    return BLOCK.sub(filled, text)


def render(run: Run, repository: Path) -> dict[str, str]:
    """The new text of each file."""
    blocks = {"headline": headline(run), "cpu": cpu_table(run), "speed": speed_table(run), "setup": setup(run)}
    files = {name: fill((repository / name).read_text(), blocks) for name in (PAGE, "README.md")}
    return files | {CHART: chart.draw({load.title: result.figures()["cpu"] for load, result in measured(run)})}


def write(run: Run, repository: Path) -> None:
    for name, text in render(run, repository).items():
        (repository / name).write_text(text)
