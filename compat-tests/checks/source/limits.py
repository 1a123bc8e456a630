"""Compares the limits that a page states with the constants in the sources.

A page names the constant in a comment directly after the number: `256 MiB<!--crates/records/src/validate.rs:MAX_UNPACKED_BYTES-->`."""

import math
import re
from collections.abc import Callable

UNITS = {"": 1, "seconds": 1, "million": 10**6, "MB": 10**6, "KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30}
# The number is optional here, so that a comment in the wrong place is reported.
STATED = re.compile(rf"(?:(?P<number>\d[\d,]*) ?(?P<unit>{'|'.join(UNITS)}))?<!--\s*(?P<path>\S+\.rs):(?P<name>\w+)\s*-->")
PRODUCT_AND_SHIFT = re.compile(r"(?P<factors>\d+(?: \* \d+)*)(?: << (?P<shift>\d+))?")


def value_of(name: str, source: str) -> int | None:
    """Returns the value of a constant, if the source defines it once, as a product, a shift or a number of seconds."""
    definitions = re.findall(rf"\bconst {name}: \w+ =\s+(.*?);", source)
    if len(definitions) != 1:
        return None
    expression = re.sub(r"Duration::from_secs\((.*)\)", r"\1", definitions[0]).replace("_", "")
    found = PRODUCT_AND_SHIFT.fullmatch(expression)
    return math.prod(map(int, found["factors"].split("*"))) << int(found["shift"] or 0) if found else None


def wrong_limits(page: str, read_source: Callable[[str], str]) -> list[str]:
    """Returns a message for each number of the page that differs from its constant."""
    problems = []
    for stated in STATED.finditer(page):
        constant = f"{stated['name']} in {stated['path']}"
        value = value_of(stated["name"], read_source(stated["path"]))
        if not stated["number"]:
            problems.append(f"the comment for {constant} does not follow a number")
        elif value is None:
            problems.append(f"{constant} is missing, or is not a plain number")
        elif value != int(stated["number"].replace(",", "")) * UNITS[stated["unit"]]:
            problems.append(f"{constant} is {value:,}, but the page says {stated['number']} {stated['unit']}".rstrip())
    return problems
