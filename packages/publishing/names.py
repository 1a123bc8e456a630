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
UNPUBLISHED = "Ottla is not published yet, so you build it from this repository."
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


def code(*lines: str, language: str = "sh") -> str:
    return "\n".join([f"```{language}", *lines, "```"])


def paragraphs(*texts: str) -> str:
    return "\n\n".join(filter(None, texts))


def install_script(names: Names) -> str:
    return f"curl -fsSL https://github.com/{names.repository}/releases/latest/download/install.sh | sh"


def brew_install(names: Names) -> str:
    return f"brew install {names.homebrew_tap.replace('/homebrew-', '/')}/ottla"


def docker_run_in_dev_mode(names: Names) -> str:
    return code(f"docker run --rm -p 127.0.0.1:9092:9092 -p 127.0.0.1:9404:9404 {names.image}:dev")


def start_passage(names: Names) -> str:
    """The first commands of the README."""
    if not names.repository:
        return paragraphs(f"{UNPUBLISHED} You need Rust 1.100 and a C compiler, and the first build takes 8 to 15 minutes on two cores.",
                          code("cargo run --release -- --dev"),
                          "To put `ottla` on your `PATH`, run `cargo install --locked --path .`. Until then, type `target/release/ottla` for `ottla`.\n"
                          "With only Docker, run `docker compose up` instead.")
    return paragraphs("Install Ottla on Linux or macOS, and start a broker:",
                      code(install_script(names), "ottla --dev"),
                      "The script installs `ottla` in `~/.local/bin`, which must be on your `PATH`."
                      + (f" With Homebrew, run `{brew_install(names)}` instead." if names.homebrew_tap else ""),
                      paragraphs("With Docker, run the image:", docker_run_in_dev_mode(names)) if names.image
                      else "With only Docker, run `docker compose up` in a clone of this repository.")


def install_passage(names: Names) -> str:
    """It follows the page's introduction, and precedes the ways to build Ottla from source."""
    if not names.repository:
        return UNPUBLISHED
    return paragraphs("## Install a release",
                      "On Linux and macOS, run the install script:",
                      code(install_script(names)),
                      "The script downloads the latest release, verifies its checksum, and installs `ottla` in `~/.local/bin`. Set `OTTLA_INSTALL_DIR` to choose\n"
                      "another directory. Make sure that the directory is on your `PATH`. To uninstall Ottla, delete the file.",
                      names.homebrew_tap and paragraphs("With Homebrew, run this instead, and remove it later with `brew uninstall ottla`:", code(brew_install(names))),
                      names.image and paragraphs("With Docker, you do not have to install anything. This starts a broker in dev mode:", docker_run_in_dev_mode(names)),
                      f"Each [release](https://github.com/{names.repository}/releases) also has archives, and packages for Debian. When you have installed Ottla,\n"
                      "go on with [First steps](first-steps.md). The next three sections are needed only if you want to build it from source.")


def image_passage(image: str) -> str:
    """It precedes the instructions for building the image."""
    return image and paragraphs(f"Download the published image. The second command gives it the short name `{LOCAL_IMAGE}`, which some examples use:",
                                code(f"docker pull {image}", f"docker tag {image} {LOCAL_IMAGE}"),
                                "You can also build the image yourself.")


def ci_passage(names: Names, version: str) -> str:
    """It precedes the workflow that compiles Ottla."""
    script = f"https://github.com/{names.repository}/releases/download/v{version}/install.sh"
    return names.repository and paragraphs("Install a release in one step, and run your tests in a later one:",
                                           code(f"      - run: curl -fsSL {script} | sudo OTTLA_INSTALL_DIR=/usr/local/bin sh",
                                                "        shell: bash  # With this, the step fails if the download does.",
                                                "      - run: ottla run -- npm test", language="yaml"),
                                           "The rest of this section is needed only if you want to use a commit that has not been released.")


def ci_image_passage(image: str, version: str) -> str:
    """It tells the reader which image the jobs that follow use."""
    if image:
        return f"The jobs below take the image's name from the variable `BROKER_IMAGE`. Set it to the published image, `{image}:{version}`."
    return ("[Build the image](../develop/docker.md#build-the-image), and push it to a registry that your jobs can read. The jobs below take its name from\n"
            "the variable `BROKER_IMAGE`.")


def passages(names: Names, version: str) -> dict[str, str]:
    """The text between each pair of marks in the manual. A library's passage is empty while its channel has no name."""
    def library(name: str, command: str, remark: str, language: str = "sh") -> str:
        return name and paragraphs(code(command, language=language), remark, "The rest of this section is needed only if you want to build it from source.")

    # An alias keeps `import "ottla"` valid.
    npm = "ottla" if names.npm == "ottla" else f"ottla@npm:{names.npm}"
    return {
        "start": start_passage(names),
        "install": install_passage(names),
        "image": image_passage(names.image),
        "docker": names.image and ("To use the published image, go straight to [`docker run`](#start-ottla-with-docker-run) or to\n"
                                   "[your own Compose file](#add-ottla-to-your-own-compose-file). The next section builds the image from source."),
        "ci": ci_passage(names, version),
        "ci-image": ci_image_passage(names.image, version),
        "windows": names.repository and (f"Download the `.zip` file for Windows from the [latest release](https://github.com/{names.repository}/releases/latest), unpack it, and\n"
                                         "add the directory with `ottla.exe` to your `PATH`. If the release has no such file, build it yourself."),
        "chart": chart_passage(names.image, version),
        "python": library(names.pypi, f"pip install {names.pypi}", "The examples on this page also use `pytest` and `confluent-kafka[avro,schemaregistry]`."),
        "java": library(names.maven_group, f'testImplementation "{names.maven_group}:ottla-test:{version}"',
                        "With Maven, use the same coordinates and the scope `test`.", "groovy"),
        "spring": code(f'testImplementation "{names.maven_group or "ottla"}:ottla-spring-kafka:{version}"', language="groovy"),
        "go": library(names.go_module, f"go get {names.go_module}",
                      "Import that path where the examples have `ottla/ottlatest`. The first test downloads the broker to your cache directory, unless the\n"
                      "environment variable `OTTLA_BINARY` names a binary."),
        "node": library(names.npm, f"npm install --save-dev {npm}", "The examples on this page also use `kafkajs`."),
        "rust": library(names.crate, f"cargo add --dev {names.crate} --no-default-features",
                        "The example on this page also uses `rskafka` and `tokio`."),
    }


def image_command(image: str) -> str:
    """The command that gives a user the image."""
    return f"docker build --tag {image} ." if image == LOCAL_IMAGE else f"docker pull {image}"


def dev_image_command(image: str) -> str:
    """The command that gives a user the image with dev mode, and the beginning of the command that renames it."""
    get = f"docker build --target dev --tag {image}:dev ." if image == LOCAL_IMAGE else f"docker pull {image}:dev"
    return f"{get}\ndocker tag {image}:dev "


def with_image(page: str, old: str, new: str) -> str:
    """Replaces the image's name by its context, since a block of code cannot hold marks."""
    page = page.replace(f"{image_command(old)}\ndocker run ", f"{image_command(new)}\ndocker run ")
    page = page.replace(dev_image_command(old), dev_image_command(new))
    return re.sub(rf"(?m)({'|'.join(BEFORE_IMAGE)}){re.escape(old)}(?![\w./-])", rf"\g<1>{new}", page)


def applied(page: str, names: Names, version: str) -> str:
    source = f"github.com/{names.repository}" if names.repository else "example.com/ottla"
    page = re.sub(r"(?<=\bbuild: https://)\S+(?=\.git\b)", source, page)
    page = re.sub(r"(?<=`)[\w.-]+(?=:ottla-test:)", names.maven_group or "ottla", page)
    for mark, text in passages(names, version).items():
        before, found, rest = page.partition(f"<!-- {mark} -->")
        if found:
            page = before + found + (f"\n\n{text}\n\n" if text else "\n") + rest[rest.index(f"<!-- /{mark} -->"):]
    return page
