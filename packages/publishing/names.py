"""The owner's names, and the instructions for users that follow from them."""

import re
import tomllib
from dataclasses import dataclass
from pathlib import Path

from .system import Failure

ON_GITHUB = r"[A-Za-z0-9][\w-]*/[\w.-]+"
FORMS = {
    "repository": (ON_GITHUB, "OWNER/NAME"),
    "image": (r"[a-z0-9-]+(\.[a-z0-9-]+)+(:\d+)?(/[a-z0-9][a-z0-9._-]*)+", "ghcr.io/OWNER/NAME, in lower case and without a tag"),
    "pypi": (r"[a-z0-9]+(-[a-z0-9]+)*", "words in lower case, joined by hyphens"),
    "npm": (r"(@[a-z0-9][a-z0-9._-]*/)?[a-z0-9][a-z0-9._-]*", "NAME or @OWNER/NAME, in lower case"),
    "npm_scope": (r"@[a-z0-9][a-z0-9._-]*", "@OWNER, in lower case"),
    "maven_group": (r"[\w-]+(\.[\w-]+)+", "io.github.OWNER"),
    "crate": (r"[a-z][a-z0-9]*(-[a-z0-9]+)*", "words in lower case, joined by hyphens"),
    "go_module": (r"[a-z0-9-]+(\.[a-z0-9-]+)+(/[\w.-]+)*/ottlatest", "github.com/OWNER/NAME/ottlatest"),
    "homebrew_tap": (r"[A-Za-z0-9][\w-]*/homebrew-[\w.-]+", "OWNER/homebrew-NAME"),
}


@dataclass(frozen=True)
class Names:
    repository: str = ""
    image: str = ""
    pypi: str = ""
    npm: str = ""
    npm_scope: str = ""
    maven_group: str = ""
    crate: str = ""
    go_module: str = ""
    homebrew_tap: str = ""


def load(path: Path) -> Names:
    try:
        given = tomllib.loads(path.read_text(encoding="utf-8-sig"))
    except ValueError as error:
        raise Failure(f"{path}: {error}") from None
    for key, value in given.items():
        if key not in FORMS:
            raise Failure(f"{path}: {key} is none of {', '.join(FORMS)}")
        pattern, form = FORMS[key]
        if not isinstance(value, str) or (value and not re.fullmatch(pattern, value, re.ASCII)):
            raise Failure(f"{path}: {key} is {value!r}; write it as {form}")
    names = Names(**given)
    if not names.repository and names != Names():
        raise Failure(f"{path}: the other names need a repository")
    if bool(names.npm) != bool(names.npm_scope):
        raise Failure(f"{path}: npm and npm_scope need each other")
    if names.go_module.startswith("github.com/") and names.go_module != f"github.com/{names.repository}/ottlatest":
        raise Failure(f"{path}: on GitHub, go_module must be github.com/{names.repository}/ottlatest")
    return names


def passages(names: Names, version: str) -> dict[str, str]:
    """The text between each pair of marks in the manual."""
    if not names.repository:
        return {"install": "Ottla is not published yet, so you build it from this repository.", "packages": ""}
    script = f"curl -fsSL https://github.com/{names.repository}/releases/latest/download/install.sh | sh"
    # An alias keeps `import "ottla"` valid.
    npm = "ottla" if names.npm == "ottla" else f"ottla@npm:{names.npm}"
    commands = [
        (names.homebrew_tap, "Homebrew", f"brew install {names.homebrew_tap.replace('/homebrew-', '/')}/ottla"),
        (names.image, "a container", f"docker run -p 9092:9092 {names.image}"),
        (names.pypi, "Python", f"pip install {names.pypi}"),
        (names.npm, "Node", f"npm install --save-dev {npm}"),
        (names.maven_group, "Maven, Gradle", f"{names.maven_group}:ottla-test:{version}"),
        (names.maven_group, "`@EmbeddedKafka`", f"{names.maven_group}:ottla-spring-kafka:{version}"),
        (names.go_module, "Go", f"go get {names.go_module}"),
        (names.crate, "Rust", f"cargo add --dev {names.crate} --no-default-features"),
    ]
    notes = [
        (f"The script checks the archive's checksum and writes `ottla` to `~/.local/bin`, or to `OTTLA_INSTALL_DIR`. "
         f"Each [release](https://github.com/{names.repository}/releases) also has archives and packages for Debian."),
        "The Go module downloads the binary of its version once, to the user's cache directory, unless `OTTLA_BINARY` names one." * bool(names.go_module),
    ]
    rows = "".join(f"\n| {purpose} | `{command}` |" for name, purpose, command in commands if name)
    table = f"\n\n| for | install |\n|---|---|{rows}" if rows else ""
    return {"install": f"```sh\n{script}\n~/.local/bin/ottla\n```", "packages": "\n".join(filter(None, notes)) + table}


def applied(page: str, names: Names, version: str) -> str:
    for mark, text in passages(names, version).items():
        before, found, rest = page.partition(f"<!-- {mark} -->")
        if found:
            page = before + found + (f"\n\n{text}\n\n" if text else "\n") + rest[rest.index(f"<!-- /{mark} -->"):]
    return page
