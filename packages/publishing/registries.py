"""The channels that are registries. Each uploads only what its registry lacks, since none takes a version twice."""

import hashlib
import json
import os
import re
import sys
import tarfile
import time
import uuid
import zipfile
from pathlib import Path
from urllib.parse import urlencode

from .github import is_newest
from .release import PLATFORMS, VERSION, Release, count_required_platforms
from .system import Failure, NotFound, call, login, notice, run

PYPI_UPLOAD = os.environ.get("PYPI_UPLOAD_URL", "https://upload.pypi.org/legacy/")
PYPI_INDEX = os.environ.get("PYPI_INDEX_URL", "https://pypi.org/simple")
NPM = os.environ.get("NPM_REGISTRY_URL", "https://registry.npmjs.org")
CENTRAL = os.environ.get("MAVEN_CENTRAL_URL", "https://central.sonatype.com") + "/api/v1/publisher"
CRATES = os.environ.get("CARGO_REGISTRY_DEFAULT", "crates-io")
TWINE = "twine==7.0.0"
CENTRAL_TIMEOUT_SECONDS = 3600
# After the first five, crates.io takes one new name in this time.
NEW_CRATE_SECONDS = int(os.environ.get("NEW_CRATE_SECONDS", "600"))


def is_published(release: Release, *describe: str, cwd: Path, env: dict[str, str] | None = None) -> bool:
    """The command prints the repository of a version. If it fails for another reason than absence, the registry refuses the upload."""
    try:
        description = run(*describe, cwd=cwd, env=env)
    except Failure:
        return False
    if release.home.lower() not in description.lower():
        raise Failure(f"{' '.join(describe)} shows a package of another project")
    return True


def require_all_platforms(release: Release, library: str, binaries: list[Path]) -> None:
    count = count_required_platforms(binaries)
    if count >= PLATFORMS:
        return
    problem = f"{library} {VERSION} has the binaries of only {count} of {PLATFORMS} platforms, and cannot be changed once it is published"
    if not release.allow_missing_platforms:
        raise Failure(f"{problem}. Build the others, or publish with --allow-missing-platforms: see RELEASING.md")
    notice(problem, "warning")


def image(release: Release, work: Path, user: str, token: str) -> None:
    (work / "auth.json").write_text(json.dumps({"auths": {release.names.image.split("/")[0]: {"auth": login(user, token)}}}))
    for suffix, moving_tag in (("", "latest"), ("-dev", "dev")):
        image_variant(release, work, suffix, moving_tag)


def image_variant(release: Release, work: Path, suffix: str, moving_tag: str) -> None:
    name = release.names.image
    versioned, manifest = f"docker://{name}:{VERSION}{suffix}", f"localhost/all{suffix}"
    buildah = ["buildah", f"--root={work}/root", f"--runroot={work}/run", "--storage-driver=vfs"]
    env = {"REGISTRY_AUTH_FILE": f"{work}/auth.json"}
    # As in Docker, a registry on this machine needs no TLS.
    tls = "tls-verify=false" if re.match(r"127\.0\.0\.1[:/]", name) else "tls-verify=true"
    # An error here must not pass for absence, because a registry lets a tag be replaced.
    try:
        run("skopeo", "inspect", f"--{tls}", "--raw", versioned, env=env)
    except Failure as error:
        if not any(words in str(error) for words in ("manifest unknown", "name unknown", "access to the resource is denied")):
            raise
        run(*buildah, "manifest", "create", manifest)
        for file in release.files(f"image{suffix}-{VERSION}-*.tar"):
            run(*buildah, "manifest", "add", manifest, f"docker-archive:{file}")
        # OCI's format would lose the health check.
        run(*buildah, "manifest", "push", f"--{tls}", "--all", "--format=v2s2", manifest, versioned, env=env)
    if is_newest(release):
        run("skopeo", "copy", f"--src-{tls}", f"--dest-{tls}", "--all", versioned, f"docker://{name}:{moving_tag}", env=env)


def pypi(release: Release, work: Path, token: str) -> None:
    try:
        index = call("GET", f"{PYPI_INDEX}/{release.names.pypi}/").decode()
    except NotFound:
        index = ""
    files = release.files(f"*-{VERSION}-*.whl")
    # The wheel without a binary comes last: pip would install it on a platform whose own wheel is not there yet.
    if count_required_platforms(files) >= PLATFORMS or release.allow_missing_platforms:
        files += release.files(f"wheel-library/*-{VERSION}-*.whl")
    else:
        notice(f"the wheel without a binary waits for the wheels of all {PLATFORMS} platforms")
    if wheels := [file for file in files if file.name not in index]:
        run(sys.executable, "-m", "venv", work)
        run(work / "bin/pip", "install", TWINE)
        run(work / "bin/twine", "upload", "--non-interactive", "--repository-url", PYPI_UPLOAD, *wheels,
            env={"TWINE_USERNAME": "__token__", "TWINE_PASSWORD": token})


def npm(release: Release, work: Path, token: str) -> None:
    # Without a token, npm asks Actions to vouch for the workflow.
    authorization = "" if token == "trusted" else f"{NPM.partition(':')[2]}/:_authToken=${{NPM_TOKEN}}\n"
    (work / "npmrc").write_text(f"registry={NPM}\n{authorization}")
    env = {"npm_config_userconfig": f"{work}/npmrc", "npm_config_registry": NPM, "NPM_TOKEN": token}
    tag = "latest" if is_newest(release) else "earlier"
    binaries = release.files(f"npm-binaries/*-{VERSION}.tgz")
    require_all_platforms(release, release.names.npm, binaries)
    uploaded = []
    # The library comes last: a lock file that is written while one of its binaries is absent stays broken.
    for file in [*binaries, *release.files(f"npm-library/*-{VERSION}.tgz")]:
        with tarfile.open(file) as archive:
            archive.extract("package/package.json", work, filter="data")
        name = json.loads((work / "package/package.json").read_text())["name"]
        if not is_published(release, "npm", "view", "--prefer-online", f"{name}@{VERSION}", "repository.url", cwd=work, env=env):
            run("npm", "publish", "--access=public", f"--tag={tag}", file, cwd=work, env=env)
            uploaded.append(name)
    if uploaded and release.names.npm not in uploaded:
        notice(f"{release.names.npm} {VERSION} was published without {', '.join(uploaded)}, and does not use them before the next version", "warning")


def signed_bundle(files: list[Path], repository: Path, work: Path, key: str) -> bytes:
    gpg = ["gpg", "--homedir", str(work), "--batch", "--pinentry-mode=loopback"]
    try:
        run(*gpg, "--import", stdin=key)
        with zipfile.ZipFile(work / "bundle.zip", "w") as bundle:
            for file in files:
                name, content = str(file.relative_to(repository)), file.read_bytes()
                bundle.writestr(name, content)
                bundle.writestr(f"{name}.asc", run(*gpg, "--passphrase=", "--armor", "--output=-", "--detach-sign", file))
                for digest in ("md5", "sha1"):
                    bundle.writestr(f"{name}.{digest}", hashlib.new(digest, content).hexdigest())
    finally:
        run("gpgconf", "--homedir", work, "--kill", "all")
    return (work / "bundle.zip").read_bytes()


def maven(release: Release, work: Path, user: str, password: str, key: str) -> None:
    bearer, group = f"Bearer {login(user, password)}", release.names.maven_group
    folder = f"maven/{group.replace('.', '/')}"
    files: list[Path] = []
    binaries = release.files(f"{folder}/ottla-binary-*/{VERSION}")
    require_all_platforms(release, "ottla-test", binaries)
    for artifact in [*binaries, *release.files(f"{folder}/ottla-[st]*/{VERSION}")]:
        query = urlencode({"namespace": group, "name": artifact.parent.name, "version": VERSION})
        if not json.loads(call("GET", f"{CENTRAL}/published?{query}", bearer))["published"]:
            files += [*artifact.glob("*.jar"), *artifact.glob("*.pom")]
    if not files:
        return
    if not any(file.name.startswith("ottla-test") for file in files):
        notice(f"ottla-test {VERSION} was published without some binaries. Users of those platforms must add theirs as a second dependency.", "warning")
    boundary = uuid.uuid4().hex
    head = f'--{boundary}\r\nContent-Disposition: form-data; name="bundle"; filename="ottla-{VERSION}.zip"\r\nContent-Type: application/octet-stream\r\n\r\n'
    form = head.encode() + signed_bundle(files, release.directory / "maven", work, key) + f"\r\n--{boundary}--\r\n".encode()
    deployment = call("POST", f"{CENTRAL}/upload?publishingType=AUTOMATIC", bearer, form, f"multipart/form-data; boundary={boundary}").decode().strip()
    deadline = time.monotonic() + CENTRAL_TIMEOUT_SECONDS
    while (status := json.loads(call("POST", f"{CENTRAL}/status?id={deployment}", bearer)))["deploymentState"] != "PUBLISHED":
        if status["deploymentState"] == "FAILED" or time.monotonic() > deadline:
            raise Failure(f"Maven Central has not published the bundle: {status}")
        time.sleep(5)


def crates(release: Release, work: Path, token: str) -> None:
    workspace = work / "workspace"
    missing = release.write_crates(workspace, CRATES)
    env = {"CARGO_REGISTRY_TOKEN": token, f"CARGO_REGISTRIES_{CRATES.upper().replace('-', '_')}_TOKEN": token}
    for _ in range(len(missing) + 1):
        # In the workspace, Cargo would describe the local crate.
        missing = [name for name in missing if not is_published(release, "cargo", "info", "--registry", CRATES, f"{name}@{VERSION}", cwd=work)]
        if not missing:
            return
        try:
            # No build script runs beside the token. `packages/build crate` compiles what is uploaded.
            run("cargo", "publish", "--no-verify", "--registry", CRATES, *(f"--package={name}" for name in missing), cwd=workspace, env=env)
            return
        except Failure as error:
            if "status 429" not in str(error):
                raise
            print(f"crates.io limits new crates; going on in {NEW_CRATE_SECONDS} s", flush=True)
            time.sleep(NEW_CRATE_SECONDS)
    raise Failure("crates.io keeps refusing new crates")
