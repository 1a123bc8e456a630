"""Commands and HTTP calls, whose errors say what the other side said."""

import base64
import http.client
import os
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
HTTP_TIMEOUT_SECONDS = 300


class Failure(Exception):
    pass


class Skipped(Exception):
    pass


class NotFound(Failure):
    pass


def run(*command: str | Path, cwd: Path = ROOT, env: dict[str, str] | None = None, stdin: str = "") -> str:
    """Secrets belong into `env` or `stdin`, since an error shows the command."""
    done = subprocess.run(command, cwd=cwd, env=os.environ | (env or {}), input=stdin, capture_output=True, text=True, check=False)
    if done.returncode:
        raise Failure(f"{' '.join(map(str, command))} ended with {done.returncode}\n{done.stdout}{done.stderr}")
    return done.stdout


def call(method: str, url: str, authorization: str = "", body: bytes | None = None, content_type: str = "application/json") -> bytes:
    request = urllib.request.Request(url, body, {"Content-Type": content_type} if body else {}, method=method)
    if authorization:
        request.add_unredirected_header("Authorization", authorization)
    try:
        with urllib.request.urlopen(request, timeout=HTTP_TIMEOUT_SECONDS) as response:
            return bytes(response.read())
    except urllib.error.HTTPError as error:
        kind = NotFound if error.code == 404 else Failure
        raise kind(f"{method} {url}: {error.code} {error.read(2000).decode(errors='replace')}") from None
    except (OSError, http.client.HTTPException) as error:
        raise Failure(f"{method} {url}: {error}") from None


def login(user: str, password: str) -> str:
    return base64.b64encode(f"{user}:{password}".encode()).decode()


def notice(text: str, level: str = "notice") -> None:
    """GitHub shows such a line on the page of the run."""
    print(f"::{level}::{text}" if os.environ.get("GITHUB_ACTIONS") else f"{level}: {text}", flush=True)
