"""The owner's names, and the instructions for users that follow from them."""

import re
import tomllib
from dataclasses import dataclass
from pathlib import Path

from .system import Failure

ON_GITHUB = r"[A-Za-z0-9][\w-]*/[\w.-]+(?<!\.git)"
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
# What docker/build names the image.
LOCAL_IMAGE = "ottla"
# What comes before the image's name in a command, in a compose file, in the chart's values, in Testcontainers and in Quarkus.
BEFORE_IMAGE = (r"^docker run (?:-\S+ (?:[^-\s]\S* )?)*", r"\bimage: ", r"^  repository: ", r'DockerImageName\.parse\("', r"image-name=")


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


def chart_passage(image: str, version: str) -> str:
    text = "The chart runs the latest published image. Choose a version in your own `values.yaml`:"
    if not image:
        image = "registry.example.com/ottla"
        text = ("No image is published yet, so [build one](../develop/docker.md), without `--small`, and push it to your registry:\n\n"
                f"```sh\ndocker/build {image}:{version}\ndocker push {image}:{version}\n```\n\nName it in your own `values.yaml`:")
    return f'{text}\n\n```yaml\nimage:\n  repository: {image}\n  tag: "{version}"\n```'


def passages(names: Names, version: str) -> dict[str, str]:
    """The text between each pair of marks in the manual. It is empty while a channel has no name."""
    def block(name: str, command: str, after: str = "From a clone:", language: str = "sh") -> str:
        return f"```{language}\n{command}\n```\n\n{after}".strip() if name else ""

    releases = f"https://github.com/{names.repository}/releases"
    script = f"curl -fsSL {releases}/latest/download/install.sh | sh"
    others = [f"brew install {names.homebrew_tap.replace('/homebrew-', '/')}/ottla" * bool(names.homebrew_tap),
              f"docker run -p 9092:9092 {names.image}" * bool(names.image)]
    # An alias keeps `import "ottla"` valid.
    npm = "ottla" if names.npm == "ottla" else f"ottla@npm:{names.npm}"
    unpublished = "Ottla is not published yet, so you build it from this repository."
    return {
        "start": block(names.repository, f"{script}\n~/.local/bin/ottla", "The commands below have `target/release/ottla` for that program.") or unpublished,
        "install": block(names.repository, "\n".join(filter(None, [script, *others])),
                         "Choose one. " * any(others) + "The script checks the archive's checksum, and writes `ottla` to `~/.local/bin` or to "
                         f"`OTTLA_INSTALL_DIR`.\nEach [release]({releases}) also has archives, and packages for Debian.") or unpublished,
        "chart": chart_passage(names.image, version),
        "python": block(names.pypi, f"pip install {names.pypi}"),
        "java": block(names.maven_group, f'testImplementation "{names.maven_group}:ottla-test:{version}"',
                      "Maven has the same coordinates. A build from a clone has the group `ottla`.", "groovy"),
        "spring": block("ottla", f'testImplementation "{names.maven_group or "ottla"}:ottla-spring-kafka:{version}"', "", "groovy"),
        "go": block(names.go_module, f"go get {names.go_module}", "Import that path. The first test downloads the binary to the user's cache "
                    "directory, unless `OTTLA_BINARY` names one."),
        "node": block(names.npm, f"npm install --save-dev {npm}"),
        "rust": block(names.crate, f"cargo add --dev {names.crate} --no-default-features"),
    }


def image_command(image: str) -> str:
    """What gives a user the image, under the name that the examples in docker/ have."""
    return f"docker build --tag {image} ." if image == LOCAL_IMAGE else f"docker pull {image}\ndocker tag {image} {LOCAL_IMAGE}    # for the examples in docker/"


def with_image(page: str, old: str, new: str) -> str:
    """Replaces the image's name by its context, since a block of code cannot hold marks."""
    page = page.replace(f"{image_command(old)}\ndocker run ", f"{image_command(new)}\ndocker run ")
    return re.sub(rf"(?m)({'|'.join(BEFORE_IMAGE)}){re.escape(old)}(?![\w./-])", rf"\g<1>{new}", page)


def applied(page: str, names: Names, version: str) -> str:
    source = f"github.com/{names.repository}" if names.repository else "example.com/ottla"
    page = re.sub(r"(?<=\bbuild: https://)\S+(?=\.git\b)", source, page)
    for mark, text in passages(names, version).items():
        before, found, rest = page.partition(f"<!-- {mark} -->")
        if found:
            page = before + found + (f"\n\n{text}\n\n" if text else "\n") + rest[rest.index(f"<!-- /{mark} -->"):]
    return page
