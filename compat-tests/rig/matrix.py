"""The table in docs/compatibility.md: which operations of each client succeed with Apache Kafka, and in how many Ottla gives the same result.
It is generated from the recorded expectations and the known differences, so it is correct as long as `run` passes."""

from rig import software

PAGE = software.REPOSITORY / "docs/compatibility.md"
BEGIN, END = "<!-- matrix: written by compat-tests/run --table -->\n", "<!-- /matrix -->\n"

# The columns: the title, and prefixes of the operations that belong to it. The first match counts; the last column has no prefix and takes all others.
COLUMNS = {
    "topics": ("connect", "create-topic", "describe", "add-partitions", "delete-topic", "topics-"),
    "records": ("acks", "none", "gzip", "snappy", "lz4", "zstd", "idempotent", "records", "console", "producer-perf"),
    "offsets": ("seek", "delete-records", "get-offsets"),
    "groups": ("group", "static-member", "cooperative", "consumer-group", "reset", "verifiable-consumer"),
    "transactions": ("transactions",),
    "administration": ("",),
}
# Cells that do not show a result of the client.
OWN = ("program", "stop", "dump-log")


def column_of(operation):
    if operation == "records-delete":
        return "offsets"
    return next(title for title, beginnings in COLUMNS.items() if operation.startswith(beginnings))


def cell(operations, different):
    """`operations`: {operation: status with Kafka}; `different`: those with a known difference."""
    present = [operation for operation, status in operations.items() if status != "skip"]
    if not present:
        return "–"
    good = sum(operations[operation] == "ok" for operation in present)
    same = sum(operation not in different for operation in present)
    of = len(present)
    return f"{good} · {same}" if good == same == of else f"{good}/{of} · {same}/{of}"


def table(rows, known):
    """`rows`: {name: {operation: (status, detail)}}; `known`: {(row, operation): reason}. Lines of Markdown."""
    lines = ["| Kafka · Ottla | " + " | ".join(COLUMNS) + " |", "|---|" + "---|" * len(COLUMNS)]
    for name, seen in rows.items():
        columns = {title: {} for title in COLUMNS}
        for operation, (status, _) in seen.items():
            if operation not in OWN:
                columns[column_of(operation)][operation] = status
        different = {operation for row, operation in known if row == name}
        lines.append(f"| {name} | " + " | ".join(cell(operations, different) for operations in columns.values()) + " |")
    notes = [f"- {row} {operation}: {reason}" for (row, operation), reason in known.items() if row in rows]
    return lines + (["", "Known differences:", "", *notes] if notes else [])


def current(rows, known):
    """docs/compatibility.md as it should be."""
    before, _, rest = PAGE.read_text().partition(BEGIN)
    _, _, after = rest.partition(END)
    return before + BEGIN + "\n" + "\n".join(table(rows, known)) + "\n\n" + END + after


def write(rows, known):
    PAGE.write_text(current(rows, known))


def is_current(rows, known):
    return PAGE.read_text() == current(rows, known)
