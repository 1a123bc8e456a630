"""A PostgreSQL server on a free port of loopback, for the services of `ottla crash-test`."""

import contextlib
import os
import shutil
import signal
import socket
import subprocess
import tempfile
import time
import uuid
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from rig import software

USER, PASSWORD = "shop", "do-not-show"
START_SECONDS = 120
PSYCOPG = "psycopg[binary]==3.3.11"
# These shell commands start a server for a page of the manual, which has a computer of its own.
ON_DEFAULT_PORT = ("data=$(mktemp -d) && chown nobody $data && (cd $data && setpriv --reuid nobody --regid nogroup --clear-groups "
                   f"""sh -c 'initdb --no-sync -E UTF8 -U {USER} -A trust . && pg_ctl -D . -l log -o "-F -k $PWD" start') && createdb -h localhost -U {USER} shop""")


def programs() -> Path:
    """The directory with the server's programs, which Debian keeps off the PATH."""
    if found := shutil.which("initdb"):
        return Path(found).resolve().parent
    installed = Path("/usr/lib/postgresql")
    if not any(installed.glob("*/bin/initdb")):
        software.need("initdb")
    return max(installed.glob("*/bin/initdb")).parent


@dataclass(frozen=True)
class Server:
    port: int

    def url(self, database: str) -> str:
        return f"postgresql://{USER}:{PASSWORD}@localhost:{self.port}/{database}"

    def new_database(self) -> dict[str, str]:
        """Creates an empty database, and returns the environment variables that lead to it."""
        name = f"shop_{uuid.uuid4().hex}"
        software.sh([programs() / "psql", self.url("postgres"), "-c", f"CREATE DATABASE {name}"])
        return {
            "DATABASE_URL": self.url(name),
            "JDBC_URL": f"jdbc:postgresql://localhost:{self.port}/{name}?user={USER}&password={PASSWORD}",
            "PATH": f"{programs()}:{os.environ['PATH']}",
        }


@contextlib.contextmanager
def server() -> Iterator[Server]:
    # PostgreSQL refuses to run as root.
    user = "nobody" if os.geteuid() == 0 else None
    with tempfile.TemporaryDirectory() as directory:
        if user:
            shutil.chown(directory, user)
        Path(directory, "password").write_text(PASSWORD)
        software.sh([programs() / "initdb", "--no-sync", "--encoding=UTF8", "--locale=C", "--auth=scram-sha-256", "--pwfile=password", "-U", USER, "data"],
                    cwd=directory, user=user)
        with socket.create_server(("localhost", 0)) as free:
            port = free.getsockname()[1]
        command = [str(programs() / "postgres"), "-D", "data", "-p", str(port), "-k", "", "-F"]
        with subprocess.Popen(command, cwd=directory, user=user, stderr=subprocess.DEVNULL) as process:
            try:
                deadline = time.monotonic() + START_SECONDS
                while subprocess.run([programs() / "pg_isready", "-q", "-h", "localhost", "-p", str(port)], check=False).returncode != 0:
                    if process.poll() is not None or time.monotonic() > deadline:
                        raise RuntimeError("PostgreSQL did not start")
                    time.sleep(0.1)
                yield Server(port)
            finally:
                process.send_signal(signal.SIGQUIT)
