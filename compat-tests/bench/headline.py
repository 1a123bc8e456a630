"""The headline figures: picks them from the tables of a page, and writes them as a table and a plot."""

import os
import re
from dataclasses import dataclass
from html import escape
from pathlib import Path

from bench import page
from bench.plots import COLOURS

# The title, the block, and a pattern for the row in it. A title that ends with /s is a rate: more is better.
ROWS = [
    ("start to the first acknowledged record, ms", "start", "first acknowledged record, ms"),
    ("memory at rest, MiB", "start", "memory, MiB"),
    ("produce 1 KB records, CPU s/GB", "records-1kb", "produce, CPU s/GB"),
    ("consume 1 KB records, CPU s/GB", "records-1kb", "consume, CPU s/GB"),
    ("three replicas, batches of 200 KB, CPU s/GB", "replication", r"200 KB at \d+ MB/s, three replicas, CPU s/GB"),
    ("three replicas, batches of 16 KB, CPU s/GB", "replication", r"16 KB at \d+ MB/s, three replicas, CPU s/GB"),
    ("one-record produce, thousand requests/s", "small-requests", "produce, 8 connections, thousand requests/s"),
    ("consume batches of 16 KB, MB/s", "small-batches", "consume, MB/s"),
    ("p99 of the Java producer, ms", "java-clients", "produce p99, ms"),
    ("memory of an idle connection, KiB", "idle-connections", r"\d+ idle connections, KiB each"),
    ("start with 8,000 partitions after kill -9, s", "many-partitions", "start after kill -9, s"),
    ("failover after kill -9, Java producer, s", "cluster", "kill -9 of the leader to the next record of kafka-clients, s"),
    ("container image, compressed, MB", "image", "image, compressed, MB"),
]
BLOCKS = {block for _, block, _ in ROWS}
PLOT = "images/performance-headline.svg"
NUMBER = re.compile(r"-?\d+(,\d{3})*(\.\d+)?")
PANEL_WIDTH, PANEL_HEIGHT, BAR_WIDTH, TOP = 380, 68, 250, 14


@dataclass(frozen=True)
class Figure:
    title: str
    block: str
    # As the page has them. Empty if the broker was not measured.
    kafka: str
    ottla: str
    times_better: str

    @property
    def is_rate(self) -> bool:
        return self.title.endswith("/s")


def value(number: str) -> float:
    return float(number.replace(",", "") or 0)


def leading_number(cells: dict[str, str], column: str) -> str:
    """Of the last column whose name begins so: a warm Kafka follows a cold one."""
    cell = next((cell for name, cell in reversed(cells.items()) if name.startswith(column)), "")
    return match[0] if (match := NUMBER.match(cell)) else ""


def pick(blocks: dict[str, str]) -> list[Figure]:
    """Leaves out the figures of blocks without a table."""
    figures = []
    for title, block, pattern in ROWS:
        rows = page.rows(blocks.get(block, ""))
        cells = next((cells for name, cells in rows.items() if re.fullmatch(pattern, name)), None)
        if cells is None:
            if rows:
                print(f"warning: the table {block} has no row for the headline figure '{title}'")
            continue
        kafka, ottla, ratio = (leading_number(cells, column) for column in ("Kafka", "Ottla", "times better"))
        if not ratio and value(kafka) > 0 and value(ottla) > 0:
            times = value(ottla) / value(kafka) if title.endswith("/s") else value(kafka) / value(ottla)
            ratio = f"{times:,.0f}" if times >= 100 else f"{times:.3g}"
        figures.append(Figure(title, block, kafka, ottla, ratio))
    return figures


def table(figures: list[Figure], anchors: dict[str, str], link: str = "") -> str:
    rows = [f"| [{each.title}]({link}#{anchors[each.block]}) | {each.kafka} | {each.ottla} | {each.times_better} |" for each in figures]
    return "\n".join(["| figure | Kafka 4.4.0 | Ottla | times better |", "|---|--:|--:|--:|", *rows])


def panel(figure: Figure) -> str:
    """Two bars that begin at 0, on a scale of their own."""
    longest = max(value(figure.kafka), value(figure.ottla)) or 1
    more = '<tspan fill="#666" font-weight="normal"> (more is better)</tspan>' if figure.is_rate else ""
    parts = [f'<text y="12" font-weight="bold">{escape(figure.title)}{more}</text>']
    for y, name, number in ((19, "Kafka", figure.kafka), (37, "Ottla", figure.ottla)):
        if number:
            width = max(1, BAR_WIDTH * value(number) / longest)
            parts.append(f'<text y="{y + 11}">{name}</text><rect x="40" y="{y}" width="{width:.1f}" height="14" fill="{COLOURS[name.lower()]}"/>'
                         f'<text x="{45 + width:.1f}" y="{y + 11}">{number}</text>')
    return "".join(parts)


def plot(figures: list[Figure]) -> str:
    width, height = 2 * PANEL_WIDTH + 20, TOP + PANEL_HEIGHT * ((len(figures) + 1) // 2)
    panels = [f'<g transform="translate({16 + PANEL_WIDTH * (place % 2)} {TOP + PANEL_HEIGHT * (place // 2)})">{panel(figure)}</g>'
              for place, figure in enumerate(figures)]
    return "\n".join([f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" font-family="sans-serif" font-size="11">',
                      f'<rect width="{width}" height="{height}" fill="white"/>', *panels, "</svg>", ""])


def write(path: Path) -> None:
    """Writes the block `headline` of a page from its other blocks."""
    figures = pick(page.blocks(path))
    if not figures:
        page.write(path, "headline", "No headline figure was measured in this run.")
        return
    (path.parent / PLOT).parent.mkdir(exist_ok=True)
    (path.parent / PLOT).write_text(plot(figures))
    page.write(path, "headline", f"{table(figures, page.anchors(path))}\n\n![The headline figures as bars]({PLOT})")


def quote(path: Path, readme: Path) -> None:
    """Writes the headline table of a page into the block `headline` of another."""
    page.write(readme, "headline", table(pick(page.blocks(path)), page.anchors(path), os.path.relpath(path, readme.parent)))
