"""Counts what the time of a first build depends on, and compares it with budgets: copies of costly generic code, and crates.

The code is that of a debug build, which the other checks need anyway. It is not optimised, so its size follows the work that LLVM has in a
release build, and it does not depend on the machine's load. Lower a budget after an improvement, and give the reason in the commit that
raises one. With --largest, the check lists the functions that have the most code in all their copies."""

import argparse
import collections
import json
import platform
import re
from pathlib import Path
from typing import NamedTuple

from rig import software

BUDGETS = {
    # Use SortedMap, SortedSet and Sort of crates/types/.
    "kinds of BTreeMap and BTreeSet": 9,
    "copies of sorting": 33,
    # One of them is ottla-formats, which lets the web UI and the feature `seed` build without the commands and clap.
    # Others are ottla-crash-test and ottla-operations.
    "crates to compile": 245,
}


class Function(NamedTuple):
    name: str
    size: int


def libraries() -> dict[Path, str]:
    """Builds the program; returns the library files of its crates, each with the name of its crate."""
    command = ["cargo", "build", "--bin", "ottla", "--quiet", "--message-format", "json"]
    messages = [json.loads(line) for line in software.sh(command, cwd=software.REPOSITORY).splitlines() if line.startswith("{")]
    return {Path(name): message["target"]["name"] for message in messages for name in message.get("filenames", []) if name.endswith(".rlib")}


def without_type_arguments(name: str) -> str:
    """`<Vec<u8>>::extend::<I>` becomes `Vec::extend`."""
    name, changes = name.replace("->", ""), 1
    while changes:
        name, changes = re.subn(r"(?:::|(?<=\w))<[^<>]*>|<([^<>]*)>", r"\1", name)
    return name


def functions(library: Path) -> list[Function]:
    """Those in Rust. The copies of a generic function have the same name."""
    symbols = software.sh(["nm", "--print-size", "--demangle", "--defined-only", "--quiet", library])
    return [Function(without_type_arguments(name), int(size, 16)) for size, name in re.findall(r"^\w+ (\w+) [tTW] (.*::.*)$", symbols, re.MULTILINE)]


def count_crates() -> int:
    tree = software.sh(["cargo", "tree", "--quiet", "--package", "ottla", "--edges", "normal,build", "--prefix", "none"], cwd=software.REPOSITORY)
    return len({tuple(line.split()[:2]) for line in tree.splitlines()})


def megabytes(counted: list[Function]) -> float:
    return sum(function.size for function in counted) / 1e6


def print_largest(counted: list[Function], count: int) -> None:
    by_name = collections.defaultdict(list)
    for function in counted:
        by_name[function.name].append(function)
    for name, copies in sorted(by_name.items(), key=lambda item: -megabytes(item[1]))[:count]:
        print(f"{megabytes(copies):6.2f} MB {len(copies):6} copies  {name}")


def options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--largest", type=int, default=0, metavar="N", help="list the N functions with the most code in Ottla's crates")


def run(arguments: argparse.Namespace) -> tuple[int, int]:
    software.need_linux("the format of its object files")
    if platform.machine() != "x86_64":
        raise software.Missing("needs x86-64, for which the budgets are")
    software.need("nm")
    own = [function for library, crate in libraries().items() if crate.startswith("ottla") for function in functions(library)]
    figures = {
        "kinds of BTreeMap and BTreeSet": sum(function.name.endswith("::insert_recursing") for function in own),
        "copies of sorting": sum(function.name.endswith("::quicksort::quicksort") for function in own),
        "crates to compile": count_crates(),
    }
    print_largest(own, arguments.largest)
    # A figure of zero means that the names of symbols have changed.
    failed = [figure for figure, value in figures.items() if not 0 < value <= BUDGETS[figure]]
    for figure, value in figures.items():
        print(f"{figure:36}{value:>8}{BUDGETS[figure]:>8}  {'FAIL' if figure in failed else 'ok'}")
    return len(figures) - len(failed), len(failed)
