"""Decides what a row of raw results may claim: which broker is ahead, and whether a ratio means anything."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from decimal import ROUND_HALF_UP, Context

from bench import page

NUMBER = re.compile(r"-?\d+(?:,\d{3})*(?:\.\d+)?(?:e[-+]\d+)?")
RATIO_COLUMN = "times better"
# A smaller ratio is level: this machine's rounds differ by more.
LEVEL = 1.1
# If the ends of a range differ by this factor, its median says nothing.
WIDE = 3

# The patterns below match "block: figure".
MORE_IS_BETTER = re.compile(r".*(/s|answered requests %)|security: logins/s.*")
# Neither more nor less is better, or Kafka's side is a package of our own making.
UNRANKED = re.compile(r".*(% of the quota|unflushed, GB|binary or jars, MB)|image: image, .*")
# A ratio would describe the setup, not the brokers.
WITHOUT_RATIO = re.compile(r"""
      (start|many-partitions|crash-recovery):.*,\ m?s | classic-groups:\ loaded.*  # a JVM that starts on one core
    | image:\ kafka-.*                                                             # the start of a JVM
    | (cluster|restarts):.*                                                        # timeouts, and several JVMs on two cores
    | (records-1kb|classic-groups):\ memory,\ MiB                                  # a busy JVM fills the heap that it is given
    | .*(%\ more\ CPU|,\ times|descriptors\ per\ partition)                        # shares and factors
    """, re.VERBOSE)


def has_backlog(p99_ms: float) -> bool:
    return p99_ms > 100


# Loads at a fixed rate: their figures, the figure that shows whether a broker has kept up (\1 is the load), and the sign that it has not.
SATURATION: list[tuple[str, str, Callable[[float], bool]]] = [
    (r"(?:records-\w+|small-batches): (produce).*", r"\1 p99, ms", has_backlog),
    (r"(?:latency|synchronous-writes|cold-reads|group-protocols|cluster): (.*) p[\d.]+(,?) ms", r"\1 p99\2 ms", has_backlog),
    (r"transactions: (small transaction|commit).*", "small transaction p99, ms", has_backlog),
    (r"wide-fetches: .*", "9990 partitions end to end p99, ms", has_backlog),
    (r"group-protocols: ([\d,]+ groups).*", r"\1, answered requests %", lambda percent: percent < 99),
    # More than 90 % of the core that the nodes share.
    (r"replication: (16 KB at 16 MB/s, three replicas.*)", r"\1", lambda seconds_per_gb: seconds_per_gb * 0.016 > 0.9),
    (r"replication: (200 KB at 50 MB/s, three replicas.*)", r"\1", lambda seconds_per_gb: seconds_per_gb * 0.05 > 0.9),
]


def numbers(text: str) -> list[float]:
    return [float(number.replace(",", "")) for number in NUMBER.findall(text)]


def two_digits(value: float) -> str:
    return f"{Context(prec=2, rounding=ROUND_HALF_UP).create_decimal(str(value)).normalize():,f}"


def rounded(cell: str) -> str:
    """Rounds the measurements of a cell such as `353, worst 492 of 20`, but not their count."""
    measured, of, count = cell.partition(" of ")
    return NUMBER.sub(lambda match: two_digits(numbers(match[0])[0]), measured) + of + count


@dataclass(frozen=True)
class Comparison:
    block: str
    figure: str
    # The raw cells. Empty if the broker was not measured.
    kafka: str
    ottla: str
    # The lowest and highest ratio of the rounds, if they are known. Above 1, Ottla is ahead.
    spread: list[float]
    # The brokers that did not keep up with the load.
    saturated: list[str]

    @property
    def key(self) -> str:
        return f"{self.block}: {self.figure}"

    @property
    def ratio(self) -> float | None:
        """Of the medians. Above 1, Ottla is ahead."""
        medians = numbers(self.kafka)[:1] + numbers(self.ottla)[:1]
        if len(medians) < 2 or min(medians) <= 0 or UNRANKED.fullmatch(self.key):
            return None
        kafka, ottla = medians
        return ottla / kafka if MORE_IS_BETTER.fullmatch(self.key) else kafka / ottla

    @property
    def favours_kafka(self) -> bool:
        """Also true if the rounds disagree, so that noise hides no weakness of Ottla."""
        return self.ratio is not None and self.ratio < 1

    def verdict(self) -> str:
        if self.saturated:
            return f"no ratio: {' and '.join(self.saturated)} saturated"
        if (ratio := self.ratio) is None:
            return ""
        if 1 / LEVEL < ratio < LEVEL or (self.spread and self.spread[0] <= 1 <= self.spread[1]):
            return "level"
        winner = "Ottla" if ratio > 1 else "Kafka"
        if WITHOUT_RATIO.fullmatch(self.key):
            return winner
        times = f"{winner}, {two_digits(max(ratio, 1 / ratio))} times"
        if not self.spread:
            return times
        low, high = sorted(max(each, 1 / each) for each in self.spread)
        if high / low >= WIDE:
            return f"{winner}, {two_digits(low)} to {two_digits(high)} times"
        return times if two_digits(low) == two_digits(high) else f"{times} ({two_digits(low)}–{two_digits(high)})"

    def cells(self) -> list[str]:
        return [rounded(self.kafka), rounded(self.ottla), self.verdict()]


def cell_of(cells: dict[str, str], broker: str) -> str:
    """Of the broker's last column: a warm Kafka follows a cold one."""
    return next((cell for name, cell in reversed(cells.items()) if name.startswith(broker)), "")


def saturated(key: str, rows: dict[str, dict[str, str]]) -> list[str]:
    for pattern, evidence, is_behind in SATURATION:
        if match := re.fullmatch(pattern, key):
            cells = rows.get(match.expand(evidence), {})
            return [broker for broker in ("Kafka", "Ottla") if any(map(is_behind, numbers(cell_of(cells, broker))))]
    return []


def read(block: str, text: str) -> list[Comparison]:
    """The rows of a raw block that have a column for a broker."""
    rows = page.rows(text)
    return [Comparison(block, figure, cell_of(cells, "Kafka"), cell_of(cells, "Ottla"), numbers(cells.get(RATIO_COLUMN, ""))[1:],
                       saturated(f"{block}: {figure}", rows))
            for figure, cells in rows.items() if cell_of(cells, "Kafka") or cell_of(cells, "Ottla")]
