"""The raw rounds of a run, and the figures that follow from them."""

import dataclasses
import json
import re
import statistics
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

# What one side did in one slice. `cpu` and `jit` are µs per record or transaction, and `cpu` is without `jit`.
Sample = dict[str, float]
UNITS = {"cpu": "CPU, µs", "throughput": "MB/s", "p50": "p50, ms", "p99": "p99, ms", "start": "start, ms", "memory": "memory, MiB"}
START = "start"
# The builds of Ottla, by their Cargo profiles.
BUILDS = {"release": "release build", "dist": "profile-guided build"}
# If a ratio's quartiles differ by more than this factor, it measures the machine.
MAX_SPREAD = 2


@dataclass(frozen=True)
class Figure:
    """The medians of both sides, and the quartiles of the ratios within a round. Above 1, the candidate is ahead."""

    reference: float
    candidate: float
    low: float
    ratio: float
    high: float

    @property
    def is_published(self) -> bool:
        """Noise must not hide a weakness, so a figure in which the reference is ahead always is."""
        return self.ratio < 1 or self.high <= MAX_SPREAD * self.low

    def cells(self, digits: int = 2) -> list[str]:
        spread = f"{rounded(self.low, digits)}–{rounded(self.high, digits)}"
        return [rounded(self.reference, digits), rounded(self.candidate, digits), f"{rounded(self.ratio, digits)} ({spread})"]


def figure(pairs: Sequence[tuple[float, float]], more_is_better: bool = False) -> Figure:
    ratios = [candidate / reference if more_is_better else reference / candidate for reference, candidate in pairs]
    quartiles = statistics.quantiles(ratios, method="inclusive") if len(ratios) > 1 else ratios * 3
    return Figure(statistics.median(pair[0] for pair in pairs), statistics.median(pair[1] for pair in pairs), *quartiles)


@dataclass
class Result:
    """Of one load. Each round has the reference first, which is Kafka or the older build, and then the candidates."""

    rounds: list[list[Sample]]
    # The part of the time of all cores that the host took.
    steal: float
    disturbed_rounds: int = 0
    warm_up_seconds: float = 0
    # The part of a core that each side used without a load.
    idle: list[float] = field(default_factory=list)

    def figures(self, side: int = 1) -> dict[str, Figure]:
        """Of the candidate at this place in a round."""
        keys = [key for key in UNITS if key in self.rounds[0][0]]
        return {key: figure([(samples[0][key], samples[side][key]) for samples in self.rounds], key == "throughput") for key in keys}

    def jit_share(self) -> float:
        return jit_share([samples[0] for samples in self.rounds])


@dataclass
class Run:
    commit: str
    machine: str
    results: dict[str, Result] = field(default_factory=dict)
    # The candidates, as keys of BUILDS, in their order in a round.
    builds: list[str] = field(default_factory=lambda: ["dist"])

    def figures(self, name: str) -> dict[str, dict[str, Figure]]:
        """The figures of a load, by their key in UNITS and then by build."""
        by_build = {build: self.results[name].figures(side) for side, build in enumerate(self.builds, 1)}
        return {key: {build: figures[key] for build, figures in by_build.items()} for key in by_build[self.builds[0]]}

    @staticmethod
    def read(path: Path) -> Run:
        raw = json.loads(path.read_text())
        return Run(**raw | {"results": {name: Result(**result) for name, result in raw["results"].items()}})

    def write(self, path: Path) -> None:
        """With five digits, and a line for each sample. An interruption leaves the old file or the new."""
        raw = json.loads(json.dumps(dataclasses.asdict(self)), parse_float=lambda number: float(f"{float(number):.5g}"))
        text = re.sub(r"\{[^{}]*\}", lambda sample: " ".join(sample[0].split()), json.dumps(raw, indent=1))
        path.parent.mkdir(parents=True, exist_ok=True)
        temporary = path.with_suffix(".new")
        temporary.write_text(text + "\n")
        temporary.replace(path)


def jit_share(samples: Sequence[Sample]) -> float:
    return sum(sample["jit"] for sample in samples) / sum(sample["jit"] + sample["cpu"] for sample in samples)


def rounded(value: float, digits: int = 2) -> str:
    """So many significant digits, without an exponent."""
    scientific = f"{value:.{digits - 1}e}"
    decimals = max(0, digits - 1 - int(scientific.partition("e")[2]))
    return f"{float(scientific):,.{decimals}f}"


def table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    lines = [f"| {' | '.join(cells)} |" for cells in (head, *rows)]
    return "\n".join([lines[0], "|---" * len(head) + "|", *lines[1:]])
