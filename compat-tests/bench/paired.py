"""Compares two builds in pairs of rounds, so that a machine whose speed drifts treats both alike."""

import statistics
import time
from collections.abc import Callable, Iterator
from typing import NamedTuple

MAX_SECONDS = 180
MIN_PAIRS = 2

Figures = dict[str, float]


class Pair(NamedTuple):
    before: Figures
    after: Figures


class Disturbed(RuntimeError):
    """Too few pairs were measured on a quiet machine."""


def pairs(before: Callable[[], Figures | None], after: Callable[[], Figures | None], wanted: int,
          now: Callable[[], float] = time.monotonic) -> list[Pair]:
    """Each function measures one round, and returns None if that was disturbed. The builds take turns in going first. No pair begins
    that would end after MAX_SECONDS."""
    begun, tried = now(), 0
    found: list[Pair] = []
    while len(found) < wanted and (now() - begun) * (tried + 1) <= MAX_SECONDS * max(tried, 1):
        if tried % 2:
            new, old = after(), before()
        else:
            old, new = before(), after()
        tried += 1
        if old is not None and new is not None:
            found.append(Pair(old, new))
    if len(found) < min(wanted, MIN_PAIRS):
        raise Disturbed(f"only {len(found)} of {tried} pairs were undisturbed; end what else runs, and try again")
    return found


def table(found: list[Pair], shown: Callable[[float], str]) -> Iterator[str]:
    """The medians of each figure, and the median and range of the pairs' ratios."""
    yield f"| figure | before | after | after by before, {len(found)} pairs |"
    yield "|---|---|---|---|"
    for figure in found[0].before:
        values = [(pair.before[figure], pair.after[figure]) for pair in found]
        ratios = [new / old for old, new in values if old > 0]
        ratio = f"{shown(statistics.median(ratios))} ({shown(min(ratios))}–{shown(max(ratios))})" if ratios else ""
        old, new = (shown(statistics.median(column)) for column in zip(*values, strict=True))
        yield f"| {figure} | {old} | {new} | {ratio} |"
