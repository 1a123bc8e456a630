"""Decides whether a command's real output is the one that a page shows."""

import re
from collections.abc import Sequence

ELLIPSIS = "..."
# Text that is different in each run. A page adds its own patterns with the comment `vary`.
VARYING = (
    r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d)?([.,]\d+)?(Z|[+-]\d\d:?\d\d)?",  # a date with a time
    r"\b\d\d:\d\d:\d\d([.,]\d+)?",  # a time of day
    r"\b1\d{12}\b",  # milliseconds since 1970
    r"\b[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\b",  # a UUID, as in a member id
    # A cluster id or a topic id. Its 16 bytes leave four choices for the last character, and it does not consist of words.
    r"(?<![\w-])(?![A-Z]?[a-z]{2,}(?:[A-Z_-][a-z]{2,})*(?![\w-]))(?=[\w-]*[A-Z])(?=[\w-]*[a-z])[\w-]{21}[AQgw](?![\w-])",
    r"(?:(?<=\.\d:)|(?<=localhost:))[3-6]\d{4}\b",  # a port that the system has chosen
    r"(?<=\bin )\d+(\.\d+)? ?(ms|s)\b",  # a measured duration, as in "is ready in 12 ms"; a timeout such as "after 45 s" must be right
    r"(?<=/tmp/ottla)[\w.-]+",  # the name of a temporary directory
    r"\b[1-9]\d*(?= B\b| bytes\) in )",  # the size of a small log, which grows if a busy machine makes a producer split its batch
)
# The beginning of Unicode's private use area.
FIRST_PLACEHOLDER = 0xE000
ESCAPE_SEQUENCE = re.compile(r"\x1b(\[[0-9;?]*[A-Za-z]|\].*?(\x07|\x1b\\))")


def screen_lines(written: str) -> list[str]:
    """Returns what remains to be seen on a terminal: no colours, and of a progress line only its last state."""
    lines = ESCAPE_SEQUENCE.sub("", written).replace("\r\n", "\n").split("\n")
    shown = [line.rstrip("\r").rpartition("\r")[2].rstrip() for line in lines]
    while shown and not shown[-1]:
        shown.pop()
    return shown


def _normalised(lines: Sequence[str], varying: Sequence[str]) -> list[str]:
    def normalised(line: str) -> str:
        # Each pattern has a placeholder of its own, so that a time does not pass for an id.
        for number, pattern in enumerate((*varying, *VARYING)):
            line = re.sub(pattern, chr(FIRST_PLACEHOLDER + number), line)
        # The width of a table's columns depends on the values that vary.
        return " ".join(line.split())

    return [normalised(line) for line in lines if line.strip()]


def _pattern(line: str) -> str:
    return ".*".join(map(re.escape, line.split(ELLIPSIS)))


def matches(shown: Sequence[str], real: Sequence[str], varying: Sequence[str] = (), any_order: bool = False) -> bool:
    """`...` as a line of its own stands for any lines, and inside a line for any text. Empty lines and the number of spaces do not count."""
    expected, found = _normalised(shown, varying), _normalised(real, varying)
    if any_order:
        # Complete lines choose first, so that a shortened one does not take their partner.
        for pattern in (_pattern(line) for line in sorted(expected, key=lambda line: ELLIPSIS in line) if line != ELLIPSIS):
            partner = next((line for line in found if re.fullmatch(pattern, line)), None)
            if partner is None:
                return False
            found.remove(partner)
        return not found or ELLIPSIS in expected
    whole = "".join(r"(?:.*\n)*?" if line == ELLIPSIS else f"{_pattern(line)}\n" for line in expected)
    return re.fullmatch(whole, "".join(f"{line}\n" for line in found)) is not None
