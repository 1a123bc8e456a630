"""Draws the ratios of CPU time, with their quartiles, as SVG."""

import math
from collections.abc import Sequence
from html import escape

from bench.figures import BUILDS, Figure, rounded

WIDTH = 760
LEFT = 300
RIGHT = WIDTH - 60
TOP = 126
BAR = 18
GAP = 8
TITLE = "How many times as much CPU time Kafka needs as Ottla"
# The chart has a background of its own, so it is readable whether or not the page around it follows the reader's colour scheme.
STYLE = """
text { font-family: Helvetica, Arial, sans-serif; fill: #1f2328 }
line { stroke: #1f2328 }
.background { fill: #ffffff }
@media (prefers-color-scheme: dark) { text { fill: #e6edf3 } line { stroke: #e6edf3 } .background { fill: #0d1117 } }
"""
COLOURS = {"release": "#2f9e94", "dist": "#9a86e0"}


def text(x: float, y: float, content: str, anchor: str = "start", size: int = 14) -> str:
    return f'<text x="{x:.1f}" y="{y}" text-anchor="{anchor}" font-size="{size}">{escape(content)}</text>'


def line(x1: float, y1: float, x2: float, y2: float, dashes: str = "none") -> str:
    return f'<line x1="{x1:.1f}" y1="{y1}" x2="{x2:.1f}" y2="{y2}" stroke-dasharray="{dashes}"/>'


def box(x: float, y: int, width: float, build: str) -> str:
    return f'<rect x="{x}" y="{y - BAR // 2}" width="{width:.1f}" height="{BAR - 1}" fill="{COLOURS[build]}"/>'


def bar(build: str, figure: Figure, y: int, scale: float) -> list[str]:
    low = LEFT + figure.low * scale
    high = LEFT + figure.high * scale
    return [
        box(LEFT, y, figure.ratio * scale, build),
        line(low, y, high, y),
        *(line(x, y - 4, x, y + 4) for x in (low, high)),
        text(max(high, LEFT + scale) + 8, y + 5, f"{rounded(figure.ratio)}×"),
    ]


def draw(builds: Sequence[str], figures: dict[str, dict[str, Figure]]) -> str:
    """`figures` are by the title of the load, and then by build."""
    row_height = BAR * len(builds) + GAP
    scale = (RIGHT - LEFT) / math.ceil(max([2, *(figure.high for row in figures.values() for figure in row.values())]))
    bottom = TOP + row_height * len(figures)
    height = bottom + 24
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}" role="img">',
        f"<title>{TITLE}</title>",
        f"<style>{STYLE}</style>",
        f'<rect class="background" width="{WIDTH}" height="{height}" rx="6"/>',
        text(20, 30, TITLE, size=18),
        # One line would not fit where the reader's system substitutes a wider font.
        text(20, 52, "Apache Kafka 4.4.0 and Ottla run the same workload on one core. A longer bar is better for Ottla.", size=12),
        text(20, 68, "A bar shows the median, and its line covers the middle half of the rounds.", size=12),
    ]
    for place, build in enumerate(builds):
        x = LEFT + 180 * place
        parts += [box(x, 92, BAR, build), text(x + BAR + 6, 97, f"Ottla, {BUILDS[build]}")]
    for number, (title, row) in enumerate(figures.items()):
        y = TOP + row_height * number
        parts.append(text(LEFT - 10, y + BAR * (len(builds) - 1) // 2 + 5, title, "end"))
        for place, build in enumerate(builds):
            parts += bar(build, row[build], y + BAR * place, scale)
    parts += [line(LEFT + scale, TOP - 16, LEFT + scale, bottom - 8, "3 3"), text(LEFT + scale, bottom + 8, "1× (equal)", "middle", 12), "</svg>"]
    return "\n".join(parts) + "\n"
