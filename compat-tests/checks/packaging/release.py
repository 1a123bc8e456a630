"""Rehearses a release against registries on this machine, and installs it by name in a new project of each language, without Rust on the path.

The commands for installing are those that `packages/release names` writes into the manual. Stand-ins are packed for the other platforms."""

import contextlib
import gzip
import hashlib
import importlib
import io
import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
import tomllib
import urllib.request
import zipfile
from pathlib import Path
from unittest import mock

from checks.containers.docker import Engine, NoEngine, docker, wait_until_healthy
from checks.packaging.packages import maven_test, new_project, npm_installs_without_a_binary, replace_in, serves
from rig import add_option, libraries, registries, software, wine
from rig.registries import USER, token_of
from rig.software import REPOSITORY, need, sh
from rig.steps import expect, refute, run_steps
from rig.values import same

VERSION = tomllib.loads((REPOSITORY / "Cargo.toml").read_text())["workspace"]["package"]["version"]
# None is the name in the sources, so each must be applied.
NAMES = {"repository": "rehearsal/broker", "pypi": "rehearsal-broker", "npm": "@rehearsal/broker", "npm_scope": "@rehearsal", "crate": "rehearsal-broker",
         "maven_group": "test.rehearsal", "go_module": "github.com/rehearsal/broker/ottlatest", "homebrew_tap": "rehearsal/homebrew-tap"}
DOWNLOADS = f"/rehearsal/broker/releases/download/v{VERSION}"
# What the workflow publishes when Linux is built.
EARLY = ("github", "go", "image", "pypi")
LATE = ("homebrew", "npm", "maven")
WINDOWS = "x86_64-pc-windows-gnu"
WORKFLOW_TOOLS = ("@actions/expressions@0.3.62", "minimatch@11.0.37", "yaml@2.9.1")


class Rehearsal:
    def __init__(self, stack, profile):
        self.profile = profile
        self.directory = directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ottla-release-")))
        self.files = directory / "files"
        self.site = stack.enter_context(registries.Imitations(directory))
        stack.callback(self.site.shutdown)
        self.pypi, self.npm, self.images = (stack.enter_context(start(directory)) for start in (registries.pypi, registries.npm, registries.images))
        self.names = NAMES | {"image": f"{self.images}/rehearsal/broker"}
        (directory / "names.toml").write_text("".join(f'{key} = "{name}"\n' for key, name in self.names.items()))
        self.origin, self.tap = (directory / f"{NAMES[key]}.git" for key in ("repository", "homebrew_tap"))
        sh(["git", "clone", "--quiet", "--bare", "--no-tags", REPOSITORY, self.origin])
        sh(["git", "tag", f"v{VERSION}", sh(["git", "rev-parse", "HEAD"], cwd=REPOSITORY).strip()], cwd=self.origin)
        sh(["git", "init", "--quiet", "--bare", self.tap])
        self.addresses = {"GITHUB_SERVER_URL": self.site.url, "GITHUB_API_URL": f"{self.site.url}/api", "MAVEN_CENTRAL_URL": self.site.url,
                          "PYPI_UPLOAD_URL": f"http://{self.pypi}", "PYPI_INDEX_URL": f"http://{self.pypi}/simple", "NPM_REGISTRY_URL": f"http://{self.npm}",
                          "CARGO_REGISTRY_DEFAULT": "rehearsal", "CARGO_REGISTRIES_REHEARSAL_INDEX": f"sparse+{self.site.url}/index/",
                          "NEW_CRATE_SECONDS": "0", "GITHUB_ACTIONS": ""}
        self.secrets = {f"{channel.upper()}_TOKEN": token_of(channel) for channel in ("github", "homebrew", "image", "pypi", "crates")}
        self.secrets |= {"IMAGE_USER": USER, "MAVEN_USER": USER, "MAVEN_PASSWORD": token_of("maven"), "NPM_TOKEN": self.npm_token(),
                         "MAVEN_SIGNING_KEY": self.signing_key(stack)}

    def npm_token(self):
        account = json.dumps({"name": USER, "password": token_of("npm")}).encode()
        request = urllib.request.Request(f"http://{self.npm}/-/user/org.couchdb.user:{USER}", account, {"Content-Type": "application/json"}, method="PUT")
        with urllib.request.urlopen(request) as response:
            return json.load(response)["token"]

    def signing_key(self, stack):
        keys = self.directory / "keys"
        keys.mkdir(mode=0o700)
        stack.callback(sh, ["gpgconf", "--homedir", keys, "--kill", "all"])
        gpg = ["gpg", "--homedir", keys, "--quiet", "--batch", "--passphrase="]
        sh([*gpg, "--quick-generate-key", USER])
        return sh([*gpg, "--armor", "--export-secret-keys"])

    def release(self, *words, secrets=None, status=0):
        command = [REPOSITORY / "packages/release", "--names", self.directory / "names.toml", "--directory", self.files, *words]
        environment = software.node_environment() | self.addresses | dict.fromkeys(self.secrets, "") | (secrets or {})
        done = subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        if done.returncode != status or any(secret in done.stdout for secret in self.secrets.values() if secret != USER):
            raise RuntimeError(f"packages/release {' '.join(words)} ended with {done.returncode}, or has printed a secret\n{done.stdout}")
        return done.stdout

    def pack_stand_in(self, platform: str) -> None:
        variables = {"OTTLA_PACKAGES": str(self.files), "OTTLA_HOME_PAGE": f"{self.site.url}/{NAMES['repository']}", "OTTLA_NPM_NAME": NAMES["npm"],
                     "OTTLA_NPM_SCOPE": NAMES["npm_scope"], "OTTLA_MAVEN_GROUP": NAMES["maven_group"], "OTTLA_PYPI_NAME": NAMES["pypi"]}
        for kind in ("archive", "wheel", "npm-binary", "maven-binary"):
            sh([REPOSITORY / "packages/build", "--prebuilt", platform, shutil.which("false"), kind], env=software.node_environment() | variables)

    def pip_install(self, platform: str) -> Path:
        root = Path(tempfile.mkdtemp(dir=self.directory))
        sh([software.venv("pip"), "-m", "pip", "install", f"--index-url=http://{self.pypi}/simple", f"--platform={platform}", "--only-binary=:all:",
            "--target", root, NAMES["pypi"]])
        return root

    def instruction(self, start):
        """The command in the manual that begins so."""
        sys.path.append(str(REPOSITORY / "packages"))
        names = importlib.import_module("publishing.names")
        pages = "".join(names.applied(page.read_text(), names.Names(**self.names), VERSION) for page in sorted(REPOSITORY.glob("docs/**/*.md")))
        return next(command for command in re.findall(rf'["\n]({re.escape(start)}[^"\n]*)', pages) if USER in command)

    def as_user(self, project, command, **variables):
        path = [each for each in software.node_environment()["PATH"].split(":") if not any(Path(each, name).is_file() for name in ("ottla", "cargo", "rustc"))]
        environment = os.environ | {"PATH": ":".join(path), "OTTLA_BINARY": "", "XDG_CACHE_HOME": str(project / ".cache")} | variables
        return sh(["bash", "-o", "pipefail", "-ec", command], cwd=project, env=environment, timeout=1800)

    def published(self):
        stored = {file: file.stat().st_size for folder in ("wheels", "npm", "images") for file in (self.directory / folder).rglob("*") if file.is_file()}
        refs = [sh(["git", "for-each-ref"], cwd=repository) for repository in (self.origin, self.tap)]
        return dict(self.site.files), {file: size for file, size in stored.items() if not file.name.startswith(".")}, refs

    @contextlib.contextmanager
    def wrong_archive(self):
        """A valid archive, but not the one of the checksum."""
        path = next(path for path in self.site.files if path.startswith(DOWNLOADS) and path.endswith(f"{os.uname().machine}-unknown-linux-gnu.tar.gz"))
        right = self.site.files[path]
        self.site.files[path] = right + gzip.compress(b"")
        try:
            yield
        finally:
            self.site.files[path] = right


def the_workflow_is_valid(_):
    sh([software.conda("actionlint=1.7.12") / "actionlint"], cwd=REPOSITORY)


def publishing_jobs(results: dict[str, str]) -> dict[str, list[str]]:
    """Those that run for a tag after these results of other jobs, each with the artifacts that it gets."""
    environment = software.node_environment() | {"NODE_PATH": str(software.node_modules(*WORKFLOW_TOOLS))}
    downloads = json.loads(sh(["node", Path(__file__).with_name("publication.cjs"), json.dumps(results)], cwd=REPOSITORY, env=environment))
    return {job: names for job, names in downloads.items() if job.startswith("publish")}


def the_workflow_publishes_windows_only_after_its_tests(_: Rehearsal) -> None:
    linux = ["ubuntu-24.04", "ubuntu-24.04-arm"]
    macos = ["macos-15", "macos-15-intel"]
    cases = [({}, [*linux, *macos, "windows-packages"]),
             ({"windows": "failure"}, linux + macos),
             ({"windows": "cancelled"}, linux + macos),
             ({"build-windows": "failure"}, linux + macos),
             ({"macos": "failure"}, [*linux, "windows-packages"])]
    for results, artifacts in cases:
        same(publishing_jobs(results), {"publish-linux": linux, "publish-all": artifacts, "publish-crates": []}, f"with {results}")


def the_workflow_publishes_only_after_the_tests_and_builds(_: Rehearsal) -> None:
    for job in "test", "lint", "quick", "build-linux":
        same(publishing_jobs({job: "failure"}), {}, f"after a failure of {job}")


def the_full_tier_does_not_hold_up_a_release(_: Rehearsal) -> None:
    same(list(publishing_jobs({"full": "failure"})), ["publish-linux", "publish-all", "publish-crates"], "after a failure of full")


def scripts_say_which_python_they_need(_):
    """Apple's developer tools have 3.9."""
    python = software.conda("python=3.9") / "python3"
    # The other files with such a line end in .py, and checks run them.
    for script in sh(["git", "grep", "--files-with-matches", "^#!/usr/bin/env python3", "--", ":!*.py"], cwd=REPOSITORY).split():
        done = subprocess.run([python, script, "--help"], cwd=REPOSITORY, capture_output=True, text=True, check=False)
        expect(r"^\S+ ends with 1: error: .* needs Python 3.1[14] or newer, .* is 3.9.*\n$", f"{script} ends with {done.returncode}: {done.stderr}")


def scratch_copy(it: Rehearsal) -> Path:
    """A copy of the repository that `packages/release` may change. Its only name is that of the rehearsal's repository."""
    copy = Path(tempfile.mkdtemp(dir=it.directory)) / "clone"
    shutil.copytree(REPOSITORY, copy, symlinks=True, ignore=shutil.ignore_patterns(".*", "target", "node_modules", "compat-tests"))
    (copy / "packages/names.toml").write_text(f'repository = "{NAMES["repository"]}"\n')
    return copy


def check_tag(copy: Path, version: str, changelog_heading: str) -> str:
    """Returns the exit code and the error of `packages/release check`, for a changelog with this heading."""
    changelog = copy / "CHANGELOG.md"
    original = changelog.read_text()
    changelog.write_text(f"# Changelog\n\n## {changelog_heading}\n\n- A change.\n")
    done = subprocess.run([copy / "packages/release", "check", f"v{version}"], env=os.environ | {"GITHUB_REPOSITORY": NAMES["repository"]},
                          capture_output=True, text=True, check=False)
    changelog.write_text(original)
    return f"{done.returncode} {done.stderr}".strip()


def a_tag_needs_a_dated_section_in_the_changelog(it: Rehearsal) -> None:
    copy = scratch_copy(it)
    sh([copy / "packages/release", "names"])
    for heading in f"{VERSION} (unreleased)", VERSION, "0.0.1 (2027-01-04)", f"1{VERSION} (2027-01-04)", f"{VERSION} (2027-99-99)":
        expect(f"^1 error: CHANGELOG.md has no dated section for {VERSION}", check_tag(copy, VERSION, heading))
    expect('^1 error: CHANGELOG.md still has the section "0.0.1', check_tag(copy, VERSION, f"{VERSION} (2027-01-04)\n\n## 0.0.1 (unreleased)"))
    same(check_tag(copy, VERSION, f"{VERSION} (2027-01-04)"), "0", "the result with a date")


def a_new_version_reaches_the_whole_manual(it: Rehearsal) -> None:
    copy = scratch_copy(it)
    sh([copy / "packages/release", "version", "1000.2.3"])
    sh([copy / "packages/release", "names"])
    old = re.compile(rf"(?<![\d.]){re.escape(VERSION)}(?!\.?\d)")
    # Another project may have the same version, and two pages describe earlier versions.
    pages = [page for page in [copy / "README.md", *copy.glob("docs/**/*.md")] if page.name not in ("upgrade.md", "benchmarks.md")]
    left = [f"{page.name}: {line}" for page in pages for line in page.read_text().splitlines()
            if old.search(line) and re.search("(?i)ottla|version|tag:", line)]
    same(left, [], "lines with the old version")
    expect("^1 error: CHANGELOG.md", check_tag(copy, "1000.2.3", f"{VERSION} (unreleased)"))
    same(check_tag(copy, "1000.2.3", "1000.2.3 (2027-01-04)"), "0", "the result with a date")


def the_readme_leads_with_the_published_ways_to_install(it: Rehearsal) -> None:
    copy = scratch_copy(it)
    names = NAMES | {"image": "ghcr.io/rehearsal/broker"}
    (copy / "packages/names.toml").write_text("".join(f'{key} = "{name}"\n' for key, name in names.items()))
    sh([copy / "packages/release", "names"])
    for page in "README.md", "docs/start/install.md":
        text = (copy / page).read_text()
        refute("not published", text)
        expect(r"(?s)install.sh \| sh.*brew install rehearsal/tap/ottla.*docker run [^\n]*-p 127.0.0.1:9092:9092 [^\n]*ghcr.io/rehearsal/broker:dev\n",
               text.partition("cargo run")[0])
    refute("target/release", (copy / "README.md").read_text())
    for page, published, from_source in [("test/ci.md", f"download/v{VERSION}/install.sh", "cargo +1.100 install"),
                                         ("test/ci.md", f"{names['image']}:{VERSION}", "push it to a registry"),
                                         ("start/windows.md", "/releases", "Cross-compile"), ("develop/docker.md", "published image", "in a clone")]:
        expect(re.escape(published), (copy / "docs" / page).read_text().partition(from_source)[0])


def the_manual_and_the_chart_get_the_image(it):
    copy = scratch_copy(it)

    def named(image):
        (copy / "packages/names.toml").write_text(f'repository = "rehearsal/broker"\nimage = "{image}"\n')
        sh([copy / "packages/release", "names"])
        return {str(file.relative_to(copy)): file.read_text() for pattern in ("*.md", "*.yaml") for file in copy.rglob(pattern)}

    unnamed = named("")
    for image in ("ghcr.io/rehearsal/ottla", "registry.example.org:5000/other"):
        files = named(image)
        for name, start in [("docker/chart/values.yaml", "repository: "), ("docs/operate/kubernetes.md", "repository: "), ("docs/develop/docker.md", "image: "),
                            ("docs/develop/docker.md", "docker run .* "), ("docs/test/testcontainers.md", "docker pull "),
                            ("docs/test/testcontainers.md", r'parse\("'), ("docs/test/testcontainers.md", "docker tag "),
                            ("docs/develop/other-tools.md", "image-name=")]:
            expect(start + re.escape(image), files[name])
        manual = "".join(text for name, text in files.items() if name == "README.md" or name.startswith("docs/"))
        same(re.findall(r"(?m)image: ottla\b|^docker run .* ottla$|No image is published|example.com/ottla", manual), [], "left in the manual")
        # The workflow runs it before the image is published.
        same(files["docker/compose.yaml"], unnamed["docker/compose.yaml"], "the compose file")
        same(check_tag(copy, VERSION, f"{VERSION} (2027-01-04)"), "0", "the result of the tag's check")
    same([name for name, text in named("").items() if text != unnamed[name]], [], "files that keep a name")


def linux_is_built(it):
    it.release("build", "--profile", it.profile)
    buildah = ["buildah", f"--root={it.directory}/root", f"--runroot={it.directory}/run", "--storage-driver=vfs"]
    sh([*buildah, "from", "--name=stand-in", "scratch"])
    sh([*buildah, "config", "--arch=s390x", "stand-in"])
    for variant in ("image", "image-dev"):
        sh([*buildah, "commit", "stand-in", f"docker-archive:{it.files}/{variant}-{VERSION}-s390x.tar"])
    it.release("assemble")


def packages_have_a_readme(it):
    home = f"{it.site.url}/{NAMES['repository']}"
    with zipfile.ZipFile(next(it.files.glob("*.whl"))) as wheel:
        expect(f"(?s)Content-Type: text/markdown.*# Ottla.*{home}", wheel.read(f"rehearsal_broker-{VERSION}.dist-info/METADATA").decode())
    for folder in ("npm-binaries", "npm-library"):
        with tarfile.open(next((it.files / folder).glob("*.tgz"))) as package:
            expect("package/README.md", " ".join(package.getnames()))
            expect(f"(?s)# Ottla.*{NAMES['npm']}.*{home}", package.extractfile("package/README.md").read().decode())


def pip_takes_the_wheel_for_alpine(it):
    [wheel] = it.files.glob("*.whl")
    root = it.directory / "alpine"
    sh([software.venv("pip"), "-m", "pip", "install", "--no-index", "--no-deps", f"--platform=musllinux_1_2_{os.uname().machine}", "--target", root, wheel])
    # The tag is true only while the binary needs no loader of glibc.
    same(sh(["readelf", "--program-headers", root / "bin/ottla"]).count("INTERP"), 0, "loaders")
    expect(VERSION, sh([root / "bin/ottla", "--version"]))


def npm_and_maven_wait_for_all_platforms(it):
    before = it.published()
    expect("(?s)npm failed: .*1 of 4 platforms.*maven failed: .*--allow-missing-platforms", it.release("publish", "npm", "maven", secrets=it.secrets, status=1))
    same(it.published(), before, "published")


def the_owner_can_publish_without_a_platform(it):
    # The other steps need registries that do not have this version yet.
    with contextlib.ExitStack() as stack:
        other = Rehearsal(stack, it.profile)
        other.files = it.files
        output = other.release("publish", "--allow-missing-platforms", "pypi", "npm", "maven", secrets=other.secrets)
        same(len(re.findall("warning: .*1 of 4 platforms", output)), 2, "warnings")
        same(len(list((other.directory / "wheels").glob("*.whl"))), 2, "wheels")
        same(len(list((other.directory / "npm").rglob("*.tgz"))), 2, "packages on npm")
        expect(f"ottla-test-{VERSION}.jar", " ".join(other.site.files))


def channels_without_credentials_are_skipped(it):
    before = it.published()
    same(it.release("publish").count(" is skipped: it needs "), 8, "notices")
    same(it.published(), before, "published")


def a_second_run_finishes_a_failed_one(it):
    it.site.breaks_at = ".tar.gz.sha256"
    wrong = dict.fromkeys(("IMAGE_TOKEN", "NPM_TOKEN", "MAVEN_PASSWORD"), "wrong")
    expect("(?s)pypi is up to date.*github, go, image failed", it.release("publish", *EARLY, secrets=it.secrets | wrong, status=1))
    expect("homebrew, npm, maven failed", it.release("publish", "--allow-missing-platforms", *LATE, secrets=it.secrets | wrong, status=1))
    it.site.breaks_at = None
    # A second build has other bytes.
    for file in [*it.files.glob("*.tar.gz"), *it.files.glob("*.whl")]:
        file.write_bytes(file.read_bytes() + gzip.compress(b""))
    same(it.release("publish", *EARLY, secrets=it.secrets).count(" is up to date"), len(EARLY), "channels")
    expect("homebrew is skipped: .* lacks a platform", it.release("publish", "homebrew", secrets=it.secrets))


def the_script_installs(it):
    home = it.directory / "a home"
    home.mkdir()
    command = it.instruction("curl ").replace("https://github.com", it.site.url)
    with it.wrong_archive():
        expect("checksum of .* is wrong", it.as_user(home, f"! {command}", HOME=str(home)))
    same(os.listdir(home / ".local/bin"), [], "left")
    it.as_user(home, command, HOME=str(home))
    serves(home / ".local/bin/ottla", home)


def pip_installs(it):
    same([file.name for file in it.files.glob("*.whl") if "manylinux" not in file.name], [], "wheels that PyPI would refuse")
    project = new_project("pytest", it.directory)
    expect(r"\d passed", it.as_user(project, f"""{sys.executable} -m venv .venv; .venv/bin/pip install -q pytest confluent-kafka==2.16.2
        .venv/bin/{it.instruction("pip install")} --index-url http://{it.pypi}/simple; .venv/bin/pytest -q
        grep -rq 'Tokio Contributors' .venv/lib/*/site-packages/rehearsal_broker-*"""))


def npm_installs(it):
    project = new_project("vitest", it.directory)
    (project / ".npmrc").write_text(f"@rehearsal:registry=http://{it.npm}\n")
    expect("2 passed", it.as_user(project, f"{it.instruction('npm install')}; npm ci; node_modules/.bin/vitest run", NO_COLOR="1"))
    [binary] = (project / "node_modules/@rehearsal").iterdir()
    expect("Tokio Contributors", (binary / "THIRD-PARTY-LICENSES").read_text())
    # The wheel's command `node` is a wrapper, which passes no signal on.
    node = Path(sh(["node", "-p", "process.execPath"], env=software.node_environment()).strip())
    os.environ["PATH"] = f"{node.parent}:{os.environ['PATH']}"
    serves(project / "node_modules/.bin/ottla", project)
    # This way it starts a child, as it does on Windows.
    with mock.patch.dict(os.environ, OTTLA_BINARY=str(binary / "ottla")):
        serves(project / "node_modules/.bin/ottla", Path(tempfile.mkdtemp(dir=project)))
    shutil.rmtree(binary)
    expect("is not installed. Install again with optional", it.as_user(project, "! node_modules/.bin/ottla --version"))
    # The lock file that was written on Linux serves on a Mac.
    it.as_user(project, "npm ci --os=darwin --cpu=arm64 --ignore-scripts")
    same(os.listdir(project / "node_modules/@rehearsal"), ["ottla-darwin-arm64"], "binaries")
    npm_installs_without_a_binary(project)


def go_gets(it):
    project = new_project("go", it.directory)
    for file in project.glob("*.go"):
        replace_in(file, "ottla/ottlatest", NAMES["go_module"])
    libraries.go("mod", "edit", "-dropreplace=ottla/ottlatest", "-droprequire=ottla/ottlatest", cwd=project)
    # The module's cache must not keep a version that the next rehearsal makes anew.
    variables = {"GOPRIVATE": "github.com/rehearsal", "GOMODCACHE": f"{project}/.modules", "GOFLAGS": "-modcacherw", "CGO_ENABLED": "0",
                 "GOCACHE": libraries.go("env", "GOCACHE").strip(), "GIT_CONFIG_COUNT": "1",
                 "GIT_CONFIG_KEY_0": f"url.{it.site.url}/rehearsal/broker.git.insteadOf", "GIT_CONFIG_VALUE_0": "https://github.com/rehearsal/broker"}
    go = f"{software.go_compiler()} "
    expect(f"added {NAMES['go_module']} v{VERSION}", it.as_user(project, it.instruction("go get").replace("go ", go), **variables))
    it.as_user(project, f"{go} test -c -vet=off", **variables)
    with it.wrong_archive():
        expect("checksum of .* is wrong", it.as_user(project, "! ./shop.test"))
    it.as_user(project, "./shop.test & ./shop.test; wait $!")
    with it.wrong_archive():
        expect("--- PASS", it.as_user(project, "./shop.test -test.v"))


def the_image_runs(it):
    name, environment = it.names["image"], os.environ | {"DOCKER_CONFIG": str(it.directory / "docker")}
    docker("login", "--username", USER, "--password", token_of("image"), it.images, env=environment)
    for tag in (VERSION, "latest", f"{VERSION}-dev", "dev"):
        listed = json.loads(sh(["skopeo", "inspect", "--raw", "--tls-verify=false", f"--creds={USER}:{token_of('image')}", f"docker://{name}:{tag}"]))
        same(len({each["platform"]["architecture"] for each in listed["manifests"]}), 2, "processors")
        settings = docker("run", "--rm", "--network=none", f"{name}:{tag}", "ottla", "config", "--print", env=environment)
        docker("rmi", f"{name}:{tag}")
        same("ottla.dev.enable=true" in settings, tag.endswith("dev"), f"dev mode in {tag}")
    image_of_the_manual = it.instruction("docker run").split()[-1]
    container = docker("run", "--detach", "--network=none", image_of_the_manual, env=environment).split()[-1]
    try:
        wait_until_healthy(container)
        docker("exec", container, "grep", "-q", "Tokio Contributors", "/usr/share/doc/ottla/THIRD-PARTY-LICENSES")
        expect("source package bash", docker("exec", container, "cat", "/usr/share/doc/bash/source"))
    finally:
        docker("rm", "--force", "--volumes", container)
        docker("rmi", image_of_the_manual)


def other_platforms_come_later(it):
    same(list((it.directory / "wheels").glob("*-any.whl")), [], "wheels that a Mac would take in place of its own")
    platforms = {f"{processor}-{system}" for processor in ("x86_64", "aarch64") for system in ("apple-darwin", "unknown-linux-gnu")}
    for platform in platforms - {f"{os.uname().machine}-unknown-linux-gnu"}:
        it.pack_stand_in(platform)
    it.release("assemble")
    it.release("publish", *EARLY, *LATE, secrets=it.secrets)
    archives = re.findall(r'url "(.*)"\n *sha256 "(.*)"', sh(["git", "show", "HEAD:Formula/ottla.rb"], cwd=it.tap))
    same(len(archives), 4, "archives")
    for url, checksum in archives:
        same(sh(f"curl -fsS {url} | sha256sum", shell=True).split()[0], checksum, url)


def each_platform_gets_its_wheel(it: Rehearsal) -> None:
    platforms = {"manylinux2014_x86_64": True, "musllinux_1_2_aarch64": True, "macosx_14_0_arm64": True, "macosx_14_0_x86_64": True,
                 "win_amd64": False, "win_arm64": False, "manylinux2014_s390x": False}
    for platform, has_binary in platforms.items():
        root = it.pip_install(platform)
        same((root / "bin/ottla").exists(), has_binary, f"{platform} has the binary")


def maven_resolves(it):
    repository = software.WORK / "maven"
    shutil.rmtree(repository / "test/rehearsal", ignore_errors=True)
    for example, artifact in (("junit", "ottla-test"), ("spring-embedded-kafka", "ottla-spring-kafka")):
        project = new_project(example, it.directory)
        group = it.instruction(f"test.rehearsal:{artifact}:").split(":")[0]
        replace_in(project / "pom.xml", "<groupId>ottla<", f"<groupId>{group}<")
        replace_in(project / "pom.xml", "</project>",
                   f"<repositories><repository><id>rehearsal</id><url>{it.site.url}/maven</url></repository></repositories></project>")
        path = it.as_user(project, "echo $PATH").strip()
        expect("Tests run: [1-9]", maven_test(project, repository, PATH=path, XDG_CACHE_HOME=project / ".cache"))
    for suffix, entry in (("javadoc", "ottla/OttlaBroker.html"), ("sources", "ottla/OttlaBroker.java")):
        with zipfile.ZipFile(io.BytesIO(it.site.files[f"/maven/test/rehearsal/ottla-test/{VERSION}/ottla-test-{VERSION}-{suffix}.jar"])) as jar:
            expect(entry, " ".join(name for name in jar.namelist() if "OttlaBroker." in name))
    same(len(list(repository.glob("test/rehearsal/ottla-binary-*"))), 4, "binaries")


def what_windows_gets(it: Rehearsal) -> dict[str, str]:
    """Installs as on Windows. For each channel that brings ottla.exe, returns the licences beside it. Fails on a dependency that is not published."""
    found = {}
    root = it.pip_install("win_amd64")
    if (root / "bin/ottla.exe").exists():
        found["pypi"] = next(root.rglob("THIRD-PARTY-LICENSES")).read_text()

    (root / "package.json").write_text("{}")
    (root / ".npmrc").write_text(f"@rehearsal:registry=http://{it.npm}\n")
    it.as_user(root, f"{it.instruction('npm install')}; npm ci --os=win32 --cpu=x64")
    listed = json.loads((root / "node_modules/ottla/package.json").read_text())["optionalDependencies"]
    locked = json.loads((root / "package-lock.json").read_text())["packages"]
    same([name for name in listed if "version" not in locked.get(f"node_modules/{name}", {})], [], "not on npm")
    for binary in root.glob("node_modules/@rehearsal/*/ottla.exe"):
        found["npm"] = binary.with_name("THIRD-PARTY-LICENSES").read_text()

    pom = it.site.files[f"/maven/test/rehearsal/ottla-test/{VERSION}/ottla-test-{VERSION}.pom"].decode()
    jars = [f"/maven/test/rehearsal/{name}/{VERSION}/{name}-{VERSION}.jar" for name in re.findall(r"ottla-binary-[\w-]+", pom)]
    same([jar for jar in jars if jar not in it.site.files], [], "not on Maven Central")
    for path in jars:
        with zipfile.ZipFile(io.BytesIO(it.site.files[path])) as jar:
            if "META-INF/ottla/windows-x86_64/ottla.exe" in jar.namelist():
                found["maven"] = jar.read("META-INF/THIRD-PARTY-LICENSES").decode()

    path = f"{DOWNLOADS}/ottla-{VERSION}-{WINDOWS}.zip"
    if path in it.site.files:
        # Go's library needs it.
        expect(hashlib.sha256(it.site.files[path]).hexdigest(), it.site.files[f"{path}.sha256"].decode())
        with zipfile.ZipFile(io.BytesIO(it.site.files[path])) as archive:
            same("ottla.exe" in archive.namelist(), True, "the archive has the binary")
            found["github"] = archive.read("THIRD-PARTY-LICENSES").decode()
    return found


def a_release_without_windows_installs_there(it: Rehearsal) -> None:
    same(list(what_windows_gets(it)), [], "channels with ottla.exe")


def a_release_with_windows_brings_the_binary(it: Rehearsal) -> None:
    with contextlib.ExitStack() as stack:
        other = Rehearsal(stack, it.profile)
        shutil.copytree(it.files, other.files, ignore=shutil.ignore_patterns("image-*", "*darwin-arm64*", "*darwin-aarch64*", "*macosx*arm64*"))
        other.pack_stand_in(WINDOWS)
        # Windows does not make up for a Mac.
        output = other.release("publish", "pypi", "npm", "maven", secrets=other.secrets, status=1)
        expect("(?s)without a binary waits.*npm failed: .*3 of 4 platforms.*maven failed: .*3 of 4 platforms", output)
        other.pack_stand_in("aarch64-apple-darwin")
        other.release("assemble")
        other.release("publish", "github", "pypi", "npm", "maven", secrets=other.secrets)
        found = what_windows_gets(other)
        same(list(found), ["pypi", "npm", "maven", "github"], "channels with ottla.exe")
        for licences in found.values():
            expect("(?s)windows-sys.*Tokio Contributors.*Lucent", licences)


def windows_can_follow_on_pypi_and_github(it: Rehearsal) -> None:
    it.pack_stand_in(WINDOWS)
    it.release("assemble")
    same(it.release("publish", *EARLY, *LATE, secrets=it.secrets).count("was published without"), 2, "warnings")
    same(list(what_windows_gets(it)), ["pypi", "github"], "channels with ottla.exe")


def the_crates_wait_for_the_limit(it):
    expect("(?s)limits new crates.*crates is up to date", it.release("publish", "crates", secrets=it.secrets))


def a_further_run_changes_nothing(it):
    before = it.published()
    same(it.release("publish", secrets=it.secrets).count(" is up to date"), 8, "channels")
    same(it.published(), before, "published")


def an_earlier_version_does_not_become_the_latest(it):
    sh(["git", "tag", "v1000.0.0", f"v{VERSION}"], cwd=it.origin)
    sh(["git", "update-ref", "-d", "HEAD"], cwd=it.tap)
    shutil.rmtree(next((it.directory / "images").rglob("tags/latest")))
    newer = f"/{NAMES['repository']}/releases/download/v1000.0.0/install.sh"
    it.site.files[newer] = b""
    before = it.published()
    expect("v1000.0.0 stays the latest", it.release("publish", "homebrew", "image", secrets=it.secrets))
    same(it.published(), before, "published")
    # A tag that was never released does not count.
    del it.site.files[newer]
    it.release("publish", "homebrew", secrets=it.secrets)
    sh(["git", "show", "HEAD:Formula/ottla.rb"], cwd=it.tap)


def cargo_adds(it):
    project = new_project("rust", it.directory)
    (project / "Cargo.toml").write_text(re.sub(r"(?m)^ottla = .*\n", "", (project / "Cargo.toml").read_text()))
    environment = os.environ | {key: value for key, value in it.addresses.items() if key.startswith("CARGO_REGISTRIES_")}
    sh([*it.instruction("cargo add").split(), "--registry=rehearsal"], cwd=project, env=environment)
    expect("1 passed", sh(["cargo", "test", "--config", "profile.dev.debug=false", "--target-dir", software.WORK / "rust-example"], cwd=project, env=environment))


STEPS = [the_workflow_is_valid, the_workflow_publishes_windows_only_after_its_tests, the_workflow_publishes_only_after_the_tests_and_builds,
         the_full_tier_does_not_hold_up_a_release, scripts_say_which_python_they_need, a_tag_needs_a_dated_section_in_the_changelog,
         a_new_version_reaches_the_whole_manual, the_readme_leads_with_the_published_ways_to_install,
         the_manual_and_the_chart_get_the_image, linux_is_built, packages_have_a_readme,
         pip_takes_the_wheel_for_alpine, npm_and_maven_wait_for_all_platforms, the_owner_can_publish_without_a_platform,
         channels_without_credentials_are_skipped, a_second_run_finishes_a_failed_one, the_script_installs,
         pip_installs, go_gets, the_image_runs, other_platforms_come_later, each_platform_gets_its_wheel, npm_installs, maven_resolves,
         a_release_without_windows_installs_there, a_release_with_windows_brings_the_binary, windows_can_follow_on_pypi_and_github,
         the_crates_wait_for_the_limit, a_further_run_changes_nothing, an_earlier_version_does_not_become_the_latest, cargo_adds]


def options(parser):
    add_option.profile(parser)


def run(arguments):
    software.need_linux("images and a package for Debian")
    need("git", "curl", "gpg", "mvn", "javac", "busybox", "buildah", "skopeo", "dpkg-deb", wine.MINGW)
    with contextlib.ExitStack() as stack:
        try:
            stack.enter_context(Engine())
        except NoEngine as error:
            raise software.Missing(f"needs Docker's engine: {error}") from None
        return run_steps(STEPS, Rehearsal(stack, arguments.profile))
