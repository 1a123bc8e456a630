"""Writes results into a page such as docs/performance.md. Each benchmark has a block between two comments, with its own setup, so
that it can be measured again without the others. The text around the blocks is kept."""

import os
import platform
import subprocess

from rig import software

THREE_NODES, IMAGE = "cluster", "image"


def write(path, name, text):
    """Replaces a block, or appends a section if the page has none of that name."""
    begin, end = f"<!-- {name} -->\n", f"<!-- /{name} -->\n"
    page = path.read_text() if path.exists() else "# Performance\n"
    if begin not in page:
        page += f"\n## {name}\n\n{begin}{end}"
    before, rest = page.split(begin)
    _, after = rest.split(end)
    path.write_text(f"{before}{begin}\n{text.strip()}\n\n{end}{after}")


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
