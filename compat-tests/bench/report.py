"""Writes the tables of the performance page and the README from the raw results that are kept beside the page."""

import os
import re
from pathlib import Path

from bench import comparison, headline, page

RAW_HEADER = """Raw results: the tables as the benchmarks print them. The performance page is generated from this file, and says how to read them.
"times better" is the bare quotient, with the range of the rounds, also where a broker was saturated and it means nothing.
"""
COMPARED = ["Kafka 4.4.0", "Ottla", "ahead"]
# The column with what no broker can beat.
LIMIT = "bare chain"
# Blocks of the page that show several benchmarks in one table.
MERGED = {
    "throughput": ("java-clients", "librdkafka", "records-1kb", "small-batches"),
    "latencies": ("latency", "synchronous-writes"),
    "start-and-memory": ("start", "crash-recovery", "image"),
    "groups": ("classic-groups", "group-protocols"),
}
SHOWN_IN = {block: merged for merged, blocks in MERGED.items() for block in blocks}
# Rows that stay in the raw results, as "block: figure". Those that favour Kafka are still listed in its section.
OMITTED = re.compile(r"""
      .*(p99\.9|at\ most),\ ms                                    # a handful of samples in a load of seconds
    | (records-1kb|small-batches):.*MB/s                          # the offered rate, and what follows from the CPU time
    | java-clients:\ (produce\ p50|EndToEndLatency\ mean).*       # these are similar to rows that are shown
    | small-batches:\ consume.* | latency:\ (.*\ ack\ |20,000).* | start:\ (first\ response|binary|SIGTERM).*
    | image:\ (image,\ unpacked|memory|kafka-console).* | security:\ (logins|fetch\ with|produce\ with\ a).* | security:.*(instructions|without\ security).*
    | classic-groups:\ (heartbeat|1000\ members|join|1000000|.*a\ stop|memory,\ MiB).* | group-protocols:\ (.*p50|1,000\ groups,).*
    | cluster:.*(is\ both|kafka-clients).* | scale:\ (write|connect).* | tiering:\ (start|look-up).*
    | crash-recovery:\ unflushed.*                                # the size of the load
    | replication:.*full\ speed.*CPU\ s/GB                        # these follow from the rows beside them
    | scale:.*,\ CPU\ s
    """, re.VERBOSE)
PLOT = re.compile(r"\n\n!(\[[^]]*\]\([^)]*\))")


def raw_path(target: Path) -> Path:
    return target.parent / "data" / f"{target.stem}.txt"


def table(head: list[str], rows: list[list[str]]) -> str:
    lines = [f"| {' | '.join(cells)} |" for cells in (head, *rows)]
    return "\n".join([lines[0], "|---" * len(head) + "|", *lines[1:]])


def short_table(block: str, raw: str) -> str:
    if compared := comparison.read(block, raw):
        limits = {figure: [comparison.rounded(cells[LIMIT])] for figure, cells in page.rows(raw).items() if LIMIT in cells}
        head = ["figure", *COMPARED, *[LIMIT] * bool(limits)]
        rows = [[each.figure, *each.cells(), *limits.get(each.figure, [])] for each in compared]
    else:
        head = raw.splitlines()[0].strip("| ").split(" | ")
        rows = [[figure, *map(comparison.rounded, cells.values())] for figure, cells in page.rows(raw).items()]
    return table(head, [row for row in rows if not OMITTED.fullmatch(f"{block}: {row[0]}")])


def plot_links(raw: str) -> str:
    plots = ",\n".join(PLOT.findall(raw))
    return f"\nPlots: {plots}." if plots else ""


def short_block(block: str, raw: str) -> str:
    """Keeps the notes, and links the plots instead of showing them."""
    parts = [short_table(block, part) if part.startswith("|") else part for part in PLOT.sub("", raw).split("\n\n")]
    return "\n\n".join(parts) + plot_links(raw)


def conditions(raw: str) -> str:
    """The number of rounds, and what has affected them."""
    found = re.findall(r"One round|\d+ rounds|Disturbed|Stalled", raw)
    if (compiler := re.search(r"JIT compiler had at most (\d+)%", raw)) and int(compiler[1]) > 10:
        found.append("still compiling")
    return "".join(f", {each.lower()}" for each in found)


def merged_block(blocks: dict[str, str]) -> str:
    rows = []
    for block, raw in blocks.items():
        shown = [[each.figure, *each.cells()] for each in comparison.read(block, raw) if not OMITTED.fullmatch(each.key)]
        first, *others = shown or [["Not measured in this run.", "", "", ""]]
        rows += [[f"**{block}**{conditions(raw)}", *first], *(["", *row] for row in others)]
    return table(["benchmark", "figure", *COMPARED], rows) + "\n" + plot_links("".join(blocks.values()))


def section_anchors(target: Path) -> dict[str, str]:
    anchors = page.anchors(target)
    return anchors | {block: anchors[merged] for block, merged in SHOWN_IN.items()}


def headline_table(target: Path, link: str = "") -> str:
    anchors = section_anchors(target)
    rows = []
    for each in headline.pick(page.blocks(raw_path(target))):
        title, load = headline.ROWS[each.block, each.figure]
        rows.append([f"[{title}]({link}#{anchors[each.block]})", load, *each.cells()])
    return table(["figure", "load", *COMPARED], rows) if rows else "No headline figure was measured in this run."


def kafka_ahead(blocks: dict[str, str], anchors: dict[str, str]) -> str:
    found = [each for block, raw in blocks.items() for each in comparison.read(block, raw) if each.favours_kafka]
    found.sort(key=lambda each: (each.verdict() == "level", each.ratio))
    rows = [[f"[{each.block}](#{anchors[each.block]})", each.figure, *each.cells()] for each in found]
    return table(["benchmark", "figure", *COMPARED], rows) if rows else "Kafka has the better median in no figure of this run."


def write(target: Path) -> None:
    """Replaces all blocks of a page."""
    blocks = page.blocks(raw_path(target))
    for block, raw in blocks.items():
        if block not in SHOWN_IN:
            page.write(target, block, short_block(block, raw))
    for merged, parts in MERGED.items():
        page.write(target, merged, merged_block({block: blocks.get(block, "") for block in parts}))
    page.write(target, "headline", headline_table(target))
    page.write(target, "kafka-ahead", kafka_ahead(blocks, section_anchors(target)))


def quote(target: Path, readme: Path) -> None:
    """Writes the headline table of a page into the block `headline` of another."""
    page.write(readme, "headline", headline_table(target, os.path.relpath(target, readme.parent)))
