"""The licence texts of the crates in the binary, on all platforms that have packages."""

import json
import re
from pathlib import Path

from rig import software

FILE = software.REPOSITORY / "THIRD-PARTY-LICENSES"
TARGETS = [f"{processor}-{system}" for processor in ("x86_64", "aarch64") for system in ("unknown-linux-gnu", "apple-darwin")] + ["x86_64-pc-windows-gnu"]
IS_LICENCE = re.compile(r"(?i)(licen[cs]e|copying|copyright|notice|unlicense)(?!.*\.(rs|py|sh|c|h|tpl)$)")
# Crates with C code have its licences below their own.
MAX_DEPTH = 4
HEAD = """The ottla binary contains Rust's standard library (MIT OR Apache-2.0) and the crates below. The packages for Linux also contain the
GNU C Library (LGPL-2.1-or-later), linked statically. Those for Windows contain parts of GCC's runtime (GPL-3.0-or-later WITH
GCC-exception-3.1) and of MinGW-w64's, whose licences are at the end of their copy of this file.
Where a crate offers a choice of licences, the texts of all are given.

`compat-tests/run dependencies --write` generates this file.
"""


def cargo(*words):
    return software.sh(["cargo", "--quiet", *words, "--locked"], cwd=software.REPOSITORY)


def crates():
    """Without those that only run in the compiler."""
    tree = cargo("tree", "--package=ottla", "--edges=normal,no-proc-macro", "--prefix=none", "--format={p}", *(f"--target={one}" for one in TARGETS))
    used = set(re.findall(r"(?m)^(\S+) v(\S+)", tree))
    packages = json.loads(cargo("metadata", "--format-version=1").splitlines()[-1])["packages"]
    return sorted((one for one in packages if one["source"] and (one["name"], one["version"]) in used), key=lambda one: (one["name"], one["version"]))


def text():
    rule, listed, users = "-" * 100, [], {}
    for crate in crates():
        name, root = f"{crate['name']} {crate['version']}", Path(crate["manifest_path"]).parent
        files = sorted(file for depth in range(MAX_DEPTH) for file in root.glob("*/" * depth + "*") if IS_LICENCE.match(file.name) and file.is_file())
        if not files and not re.search(r"(^| OR |/)Apache-2\.0($| OR |/)", crate["license"]):
            raise RuntimeError(f"{name} has no licence file, and LICENSE is not one of its choices: {crate['license']}")
        listed.append(f"{name}: {crate['license']}" + ("" if files else "; used under Apache-2.0, see LICENSE"))
        for file in files:
            content = "\n".join(line.rstrip() for line in file.read_text(errors="replace").strip("\n").splitlines())
            # Many differ only in their layout.
            users.setdefault(" ".join(content.split()), (content, {}))[1][name] = None
    sections = [f"{rule}\n" + "".join(f"{name}\n" for name in names) + f"{rule}\n\n{content}\n" for content, names in users.values()]
    return "\n".join([HEAD, *listed, "", *sections])
