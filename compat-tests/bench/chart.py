"""Draws the ratios of CPU time, with their quartiles, as SVG."""

import math
from html import escape

from bench.figures import Figure, rounded

WIDTH = 760
LEFT = 300
RIGHT = WIDTH - 60
TOP = 84
ROW = 26
TITLE = "Kafka's CPU time divided by Ottla's"
# The chart has a background of its own, so it is readable whether or not the page around it follows the reader's colour scheme.
STYLE = """
text { font-family: Helvetica, Arial, sans-serif; fill: #1f2328 }
line { stroke: #1f2328 }
.background { fill: #ffffff }
@media (prefers-color-scheme: dark) { text { fill: #e6edf3 } line { stroke: #e6edf3 } .background { fill: #0d1117 } }
"""
OTTLA_AHEAD = "#2f9e94"
KAFKA_AHEAD = "#d9822b"


def text(x: float, y: float, content: str, anchor: str = "start", size: int = 14) -> str:
    return f'<text x="{x:.1f}" y="{y}" text-anchor="{anchor}" font-size="{size}">{escape(content)}</text>'


def line(x1: float, y1: float, x2: float, y2: float, dashes: str = "none") -> str:
    return f'<line x1="{x1:.1f}" y1="{y1}" x2="{x2:.1f}" y2="{y2}" stroke-dasharray="{dashes}"/>'


def bar(title: str, figure: Figure, y: int, scale: float) -> list[str]:
    low = LEFT + figure.low * scale
    high = LEFT + figure.high * scale
    colour = KAFKA_AHEAD if figure.ratio < 1 else OTTLA_AHEAD
    return [
        text(LEFT - 10, y + 5, title, "end"),
        f'<rect x="{LEFT}" y="{y - 9}" width="{figure.ratio * scale:.1f}" height="18" fill="{colour}"/>',
        line(low, y, high, y),
        *(line(x, y - 4, x, y + 4) for x in (low, high)),
        text(max(high, LEFT + scale) + 8, y + 5, f"{rounded(figure.ratio)}×"),
    ]


def draw(figures: dict[str, Figure]) -> str:
    scale = (RIGHT - LEFT) / math.ceil(max([2, *(figure.high for figure in figures.values())]))
    bottom = TOP + ROW * len(figures)
    height = bottom + 24
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}" role="img">',
        f"<title>{TITLE}</title>",
        f"<style>{STYLE}</style>",
        f'<rect class="background" width="{WIDTH}" height="{height}" rx="6"/>',
        text(20, 30, TITLE, size=18),
        text(20, 52, "The same load on Apache Kafka 4.4.0 and Ottla, on one core. Medians with quartiles; above 1, Ottla needs less.", size=12),
    ]
    for row, (title, figure) in enumerate(figures.items()):
        parts += bar(title, figure, TOP + ROW * row, scale)
    parts += [line(LEFT + scale, TOP - 16, LEFT + scale, bottom - 8, "3 3"), text(LEFT + scale, bottom + 8, "1× (equal)", "middle", 12), "</svg>"]
    return "\n".join(parts) + "\n"
