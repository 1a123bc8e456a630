"""The channels on GitHub: the release with its files, the tag of the Go module, and the Homebrew tap."""

import contextlib
import hashlib
import json
import re
from pathlib import Path

from .release import GITHUB, GITHUB_API, PLATFORMS, VERSION, Release
from .system import Failure, NotFound, Skipped, call, login, notice, run

# The account of Actions.
AUTHOR = ("-c", "user.name=github-actions[bot]", "-c", "user.email=41898282+github-actions[bot]@users.noreply.github.com")
HOMEBREW_PLATFORMS = {"macos": "apple-darwin", "linux": "unknown-linux-gnu"}
HOMEBREW_PROCESSORS = {"arm": "aarch64", "intel": "x86_64"}


def tags(release: Release) -> dict[str, str]:
    """The commit of each tag of the public repository."""
    lines = run("git", "ls-remote", "--tags", f"{release.home}.git", env={"GIT_TERMINAL_PROMPT": "0"}).splitlines()
    # An annotated tag has a second line, with its commit.
    return {name.removeprefix("refs/tags/").removesuffix("^{}"): commit for commit, name in map(str.split, lines)}


def is_newest(release: Release) -> bool:
    """Only then may `latest` move: the run of an earlier tag can be repeated at any time. A tag without a release does not count."""
    def numbers(version: str) -> list[int]:
        return list(map(int, version.split(".")))

    for tag in tags(release):
        if re.fullmatch(r"v\d+\.\d+\.\d+", tag) and numbers(tag[1:]) > numbers(VERSION):
            with contextlib.suppress(NotFound):
                call("GET", f"{release.home}/releases/download/{tag}/install.sh")
                notice(f"{tag} stays the latest version")
                return False
    return True


def git(directory: Path, token: str, *words: str) -> str:
    authorization = {"GIT_CONFIG_COUNT": "1", "GIT_CONFIG_KEY_0": f"http.{GITHUB}/.extraHeader",
                     "GIT_CONFIG_VALUE_0": f"Authorization: Basic {login('x-access-token', token)}", "GIT_TERMINAL_PROMPT": "0"}
    return run("git", *AUTHOR, *words, cwd=directory, env=authorization)


def checksums(release: Release) -> dict[str, str]:
    """Of the archives that users can download, by their platform."""
    found = {}
    for platform in (f"{processor}-{system}" for system in HOMEBREW_PLATFORMS.values() for processor in HOMEBREW_PROCESSORS.values()):
        try:
            found[platform] = call("GET", f"{release.downloads}/ottla-{VERSION}-{platform}.tar.gz.sha256").decode().split()[0]
        except NotFound:
            continue
    if not found:
        raise Failure("it needs the archives of the release on GitHub, which has none")
    return found


def github(release: Release, _work: Path, token: str) -> None:
    """Files are only added, so a download never meets the checksum of another build."""
    releases, bearer = f"{GITHUB_API}/repos/{release.names.repository}/releases", f"Bearer {token}"
    files = [*release.files(f"ottla-{VERSION}-*.tar.gz", f"ottla-{VERSION}-*.zip"), *release.files(f"*-{VERSION}-*.whl", f"ottla_{VERSION}_*.deb"),
             *release.files("install.sh"), *release.files(f"wheel-library/*-{VERSION}-*.whl")]
    try:
        page = json.loads(call("GET", f"{releases}/tags/v{VERSION}", bearer))
    except NotFound:
        new = {"tag_name": f"v{VERSION}", "generate_release_notes": True, "make_latest": json.dumps(is_newest(release))}
        page = json.loads(call("POST", releases, bearer, json.dumps(new).encode()))
    present = set()
    for asset in json.loads(call("GET", f"{page['assets_url']}?per_page=100", bearer)):
        if asset["state"] == "uploaded":
            present.add(asset["name"])
        else:
            # An upload that broke off keeps its name.
            call("DELETE", asset["url"], bearer)

    def upload(name: str, content: bytes) -> None:
        call("POST", f"{page['upload_url'].partition('{')[0]}?name={name}", bearer, content, "application/octet-stream")

    for file in files:
        if file.name not in present:
            upload(file.name, file.read_bytes())
        if f"{file.name}.sha256" not in present:
            # An earlier run may have uploaded another build.
            content = call("GET", f"{release.downloads}/{file.name}") if file.name in present else file.read_bytes()
            upload(f"{file.name}.sha256", f"{hashlib.sha256(content).hexdigest()}  {file.name}\n".encode())


def go(release: Release, work: Path, token: str) -> None:
    """The tag has a commit of its own, with only the module. So `packages/go` keeps its path, and users download little."""
    tag = f"ottlatest/v{VERSION}"
    if tag not in tags(release):
        checksums(release)
        release.write_go_module(work / "ottlatest")
        for words in (["init"], ["add", "."], ["commit", "--message", f"go: release {VERSION}"], ["push", f"{release.home}.git", f"HEAD:refs/tags/{tag}"]):
            git(work, token, *words)


def formula(release: Release) -> str:
    sums = checksums(release)
    if len(sums) < PLATFORMS:
        raise Skipped(f"Homebrew refuses a tap whose formula lacks a platform, and the release has only {', '.join(sums)}")
    platforms = ""
    for system, suffix in HOMEBREW_PLATFORMS.items():
        archives = "".join(f'    on_{processor} do\n      url "{release.downloads}/ottla-{VERSION}-{platform}.tar.gz"\n'
                           f'      sha256 "{sums[platform]}"\n    end\n'
                           for processor, prefix in HOMEBREW_PROCESSORS.items() for platform in [f"{prefix}-{suffix}"])
        platforms += f"  on_{system} do\n{archives}  end\n\n"
    return f'''class Ottla < Formula
  desc "Kafka-compatible broker in one small binary"
  homepage "{release.home}"
  version "{VERSION}"
  license "Apache-2.0"

{platforms}  def install
    bin.install "ottla"
    doc.install "THIRD-PARTY-LICENSES", "server.properties"
  end

  test do
    assert_match version.to_s, shell_output("#{{bin}}/ottla --version")
  end
end
'''


def homebrew(release: Release, work: Path, token: str) -> None:
    if not is_newest(release):
        return
    git(work, token, "clone", f"{GITHUB}/{release.names.homebrew_tap}.git", ".")
    (work / "Formula").mkdir(exist_ok=True)
    (work / "Formula/ottla.rb").write_text(formula(release))
    if git(work, token, "status", "--porcelain"):
        for words in (["add", "."], ["commit", "--message", f"ottla {VERSION}"], ["push", "origin", "HEAD"]):
            git(work, token, *words)
