"""The tables in compat-tests/client-results.md: which operations of each client succeed with Apache Kafka, and in how many Ottla gives
the same result. They are generated from the recorded expectations and the known differences, so they are correct as long as `run` passes."""

from rig import software

PAGE = software.REPOSITORY / "compat-tests/client-results.md"
BEGIN, END = "<!-- matrix: written by compat-tests/run --table -->\n", "<!-- /matrix -->\n"
SECURITY_BEGIN, SECURITY_END = "<!-- security matrix: written by compat-tests/run --table -->\n", "<!-- /security matrix -->\n"
GROUPS_BEGIN, GROUPS_END = "<!-- group matrix: written by compat-tests/run --table -->\n", "<!-- /group matrix -->\n"

# The columns: the title, and prefixes of the operations that belong to it. The first match counts; the last column has no prefix and takes all others.
COLUMNS = {
    "Topics": ("connect", "create-topic", "describe", "add-partitions", "delete-topic", "topics-"),
    "Produce and consume": ("acks", "none", "gzip", "snappy", "lz4", "zstd", "idempotent", "records", "console", "producer-perf"),
    "Offsets": ("seek", "delete-records", "get-offsets"),
    "Consumer groups": ("group", "static-member", "cooperative", "consumer-group", "reset", "verifiable-consumer"),
    "Transactions": ("transactions",),
    "Administration and other": ("",),
}
SECURITY_COLUMNS = {
    "TLS": ("tls",),
    "Mutual TLS": ("mutual-tls",),
    "PLAIN": ("plain",),
    "SCRAM": ("scram",),
    "OAUTHBEARER": ("oauthbearer",),
    "ACLs": ("acl",),
    "Quotas": ("quota",),
}
GROUP_COLUMNS = {"Consumer protocol (KIP-848)": ("consumer",), "Share groups": ("share",), "Streams groups": ("streams",)}
# Cells that do not show a result of the client.
OWN = ("program", "stop", "dump-log")


def column_of(operation, titles):
    if operation == "records-delete":
        return "Offsets"
    return next(title for title, beginnings in titles.items() if operation.startswith(beginnings))


def cell(operations, different):
    """`operations`: {operation: status with Kafka}; `different`: those with a known difference."""
    present = [operation for operation, status in operations.items() if status != "skip"]
    if not present:
        return "client lacks it" if operations else "not tested"
    same = [operations[operation] for operation in present if operation not in different]
    counts = [(same.count("ok"), "1 passes", "{} pass"), (len(same) - same.count("ok"), "1 fails with Kafka too", "{} fail with Kafka too"),
              (len(present) - len(same), "**1 differs**", "**{} differ**")]
    return ", ".join(one if count == 1 else several.format(count) for count, one, several in counts if count)


def table(rows, known, titles):
    """`rows`: {name: {operation: (status, detail)}}; `known`: {(row, operation): reason}. Lines of Markdown."""
    lines = ["| Client | " + " | ".join(titles) + " |", "|---|" + "---|" * len(titles)]
    untried = [name for name, seen in rows.items() if not seen]
    rows = {name: seen for name, seen in rows.items() if seen}
    for name, seen in rows.items():
        columns = {title: {} for title in titles}
        for operation, (status, _) in seen.items():
            if operation not in OWN:
                columns[column_of(operation, titles)][operation] = status
        different = {operation for row, operation in known if row == name}
        lines.append(f"| {name} | " + " | ".join(cell(operations, different) for operations in columns.values()) + " |")
    if untried:
        lines += ["", f"These tests are not run for: {', '.join(untried)}."]
    notes = [f"- {row}, in the test `{operation}`: {reason}." for (row, operation), reason in known.items() if operation in rows.get(row, ())]
    return lines + (["", "These results differ from Kafka's:", "", *notes] if notes else [])


def current(general, security, groups, known):
    """compat-tests/client-results.md as it should be."""
    page = PAGE.read_text()
    for begin, end, rows, titles in ((BEGIN, END, general, COLUMNS), (SECURITY_BEGIN, SECURITY_END, security, SECURITY_COLUMNS),
                                     (GROUPS_BEGIN, GROUPS_END, groups, GROUP_COLUMNS)):
        before, _, rest = page.partition(begin)
        _, _, after = rest.partition(end)
        page = before + begin + "\n" + "\n".join(table(rows, known, titles)) + "\n\n" + end + after
    return page


def write(general, security, groups, known):
    PAGE.write_text(current(general, security, groups, known))


def is_current(general, security, groups, known):
    return PAGE.read_text() == current(general, security, groups, known)
