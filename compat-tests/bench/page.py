"""Reads and writes results in a page such as docs/performance.md. Each benchmark has a block between two comments, so that it can be
measured without the others. The text around the blocks is kept."""

import os
import platform
import re
import subprocess

from rig import software

IMAGE = "image"
# The blocks of the benchmark `cluster`, and the parts that each one shows.
CLUSTER_PARTS = {"cluster": ("rest", "topic", "failover", "clients"), "restarts": ("restart", "pair")}
# The exit code of a benchmark for which this machine lacks something.
SKIPPED = 77
BLOCK = re.compile(r"<!-- ([\w-]+) -->\n(.*?)<!-- /\1 -->\n", re.DOTALL)
# What `setup` returns, at the beginning of a line.
SETUP = re.compile(r"^(Setup: )?[^|\n]*, \d+ cores, Linux .*?; (a prebuilt binary|commit \w+)\. ?", re.MULTILINE)


def replace_file(path, text):
    """An interruption leaves the old text or the new."""
    temporary = path.with_name(path.name + ".new")
    temporary.write_text(text)
    temporary.replace(path)


def blocks(path):
    """{name: text}"""
    return {name: text.strip() for name, text in BLOCK.findall(path.read_text() if path.exists() else "")}


def write(path, name, text):
    """Replaces a block, or appends a section if the page has none of that name."""
    begin, end = f"<!-- {name} -->\n", f"<!-- /{name} -->\n"
    page = path.read_text() if path.exists() else "# Performance\n"
    if begin not in page:
        page += f"\n## {name}\n\n{begin}{end}"
    before, rest = page.split(begin)
    _, after = rest.split(end)
    replace_file(path, f"{before}{begin}\n{text.strip()}\n\n{end}{after}")


def rows(text):
    """{first cell: {column: cell}} of the tables in a text."""
    found = {}
    for table in re.findall(r"(?m)(?:^\|.*\|$\n?)+", text):
        head, _, *body = ([cell.strip() for cell in line.strip("|").split("|")] for line in table.splitlines())
        found |= {cells[0]: dict(zip(head[1:], cells[1:])) for cells in body}
    return found


def anchors(path):
    """{name of a block: the anchor of the heading above it}"""
    found, heading = {}, ""
    for title, name in re.findall(r"(?m)^#+ (.*)$|^<!-- ([\w-]+) -->$", path.read_text()):
        if title:
            heading = re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-")
        else:
            found[name] = heading
    return found


def without_setup(text):
    """For a page that names machine and build once."""
    return re.sub(r"\n{3,}", "\n\n", SETUP.sub("", text)).strip()


def machine():
    with open("/proc/cpuinfo") as cpuinfo:
        model = next((line.split(":", 1)[1].strip() for line in cpuinfo if line.startswith("model name")), "")
    return {"processor": model, "cores": os.cpu_count(), "kernel": platform.release().split("-")[0],
            "java": subprocess.run(["java", "-version"], capture_output=True, text=True).stderr.splitlines()[0]}


def setup(binary=None):
    """Names the machine and the build. The commit of a binary that was built elsewhere is not known."""
    commit = subprocess.run(["git", "rev-parse", "--short", "HEAD"], cwd=software.REPOSITORY, capture_output=True, text=True).stdout.strip()
    build = "a prebuilt binary" if binary else f"commit {commit or 'unknown'}"
    return "{processor}, {cores} cores, Linux {kernel}, {java}; {build}.".format(**machine(), build=build)
