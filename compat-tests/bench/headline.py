"""The headline figures: at most six, each with its load. They cover real clients and latency too, whichever broker that favours."""

from bench import comparison
from bench.comparison import Comparison

# (block, figure): (title, load)
ROWS = {
    ("image", "`docker run` to the first acknowledged record, s"): ("start, s", "`docker run` to the first record; we built both images"),
    ("start", "memory, MiB"): ("memory, MiB", "at rest; Kafka with its default heap of 1 GB"),
    ("java-clients", "produce, CPU s/GB"): ("broker CPU, s/GB", "Java producer, 1 KB records at full speed"),
    ("librdkafka", "produce, CPU s/GB"): ("broker CPU, s/GB", "librdkafka producer, 1 KB records at full speed"),
    ("replication", "200 KB at 50 MB/s, three replicas, CPU s/GB"): ("cluster CPU, s/GB", "our generator, three replicas, 200 KB batches at 50 MB/s"),
    ("small-batches", "produce p99, ms"): ("produce p99, ms", "our generator, 16 KB batches at 80 MB/s"),
}
BLOCKS = {block for block, _ in ROWS}


def pick(blocks: dict[str, str]) -> list[Comparison]:
    """Leaves out the figures of blocks without a table."""
    picked = []
    for block, figure in ROWS:
        rows = {row.figure: row for row in comparison.read(block, blocks.get(block, ""))}
        if figure in rows:
            picked.append(rows[figure])
        elif rows:
            print(f"warning: the table {block} has no row for the headline figure '{figure}'")
    return picked
