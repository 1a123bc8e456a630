"""A computer: a process with its own network, mounts, host name and process ids. All that it starts and mounts ends with it."""

import contextlib
import os
import pickle
import re
import shlex
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

from checks.platforms.computers import mocks
from rig import software
from rig.steps import until

FILES = Path("/run/computer")
# Only a hang takes this long, even on a busy machine.
TIMEOUT = 120
READY = "Web UI at|No web UI|Press Ctrl-C"


def run_on_new_computer(step: Callable, binary: Path) -> None:
    unshare = ["unshare", "--net", "--mount", "--propagation=private", "--uts", "--pid", "--mount-proc", "--kill-child"]
    # As process 1, the shell reaps orphans.
    init = ["sh", "-c", '"$@"; exit', "sh"]
    done = subprocess.run([*unshare, *init, sys.executable, "-c", f"import {__name__} as computer; computer._boot()"],
                          input=pickle.dumps((step, binary)), stderr=subprocess.PIPE, cwd=software.HERE, timeout=10 * TIMEOUT, check=False)
    if done.returncode:
        raise RuntimeError(done.stderr.decode(errors="replace").strip())


def _boot() -> None:
    step, binary = pickle.load(sys.stdin.buffer)
    # A background job ignores Ctrl-C, and the brokers would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    os.umask(0o022)
    try:
        step(Computer(binary))
    except (RuntimeError, subprocess.TimeoutExpired) as error:
        sys.exit(str(error))


def mount(*arguments: str | Path) -> None:
    software.sh(["mount", *arguments])


def bind(source: Path, target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    if source.is_dir():
        target.mkdir(exist_ok=True)
    else:
        target.touch()
    mount("--rbind", source, target)


def ip(*commands: str) -> None:
    for command in commands:
        software.sh(["ip", *command.split()])


class Computer:
    """It begins as Debian with root, on a network without other hosts. Conditions change its files and attributes."""

    def __init__(self, binary: Path) -> None:
        # This also hides the sockets of the real machine's name services.
        mount("-t", "tmpfs", "-o", "mode=755", "tmpfs", "/run")
        changes, scratch = self.new_directory("etc-changes"), self.new_directory("etc-scratch")
        mount("-t", "overlay", "-o", f"lowerdir=/etc,upperdir={changes},workdir={scratch}", "overlay", "/etc")
        self.set_etc("hosts", "127.0.0.1 localhost\n127.0.1.1 laptop")
        self.set_etc("nsswitch.conf", "passwd: files\ngroup: files\nhosts: files dns")
        self.set_etc("resolv.conf", "nameserver 127.0.0.1")
        socket.sethostname("laptop")
        ip("link set lo up", "link add eth0 type veth peer name cable", "address add 192.0.2.10/24 dev eth0",
           "link set cable up", "link set eth0 up", "route add default via 192.0.2.1")
        self.dns_queries = mocks.name_server()
        self.proxy_requests: list[bytes] = []

        self.binary = FILES / "bin/ottla"
        bind(binary, self.binary)
        mount("-o", "remount,bind,ro,exec", self.binary)
        self.user = 0
        self.directory = self.new_directory("project")
        self.environment = {"PATH": f"{self.binary.parent}:{os.environ['PATH']}", "LANG": "C.UTF-8",
                            "HOME": str(self.new_directory("home")), "TMPDIR": str(self.new_directory("tmp"))}
        # Shell commands that run before each of the user's.
        self.profile: list[str] = []

    @staticmethod
    def new_directory(name: str) -> Path:
        directory = FILES / name
        directory.mkdir(parents=True)
        directory.chmod(0o777)
        return directory

    def set_etc(self, name: str, text: str) -> None:
        path = Path("/etc", name)
        # It may be a link that leads out of the overlay.
        path.unlink(missing_ok=True)
        path.write_text(text + "\n")

    def prepend_to_path(self, directory: Path) -> None:
        self.environment["PATH"] = f"{directory}:{self.environment['PATH']}"

    def start(self, command: str, stdin: int = subprocess.DEVNULL) -> Job:
        return Job(self, command, stdin)

    def run(self, command: str) -> str:
        """The output of a shell command of the user, which must succeed."""
        return self.start(command).wait()

    def _is_ready(self, job: Job) -> bool:
        if not re.search(READY, job.output()):
            return False
        # A cluster lists its nodes before they serve.
        nodes = re.findall(r"(?m)^node \d+: (\S+),", job.output())
        return all(self.run(f"kcat -L -b {node} || true").count("  broker ") == len(nodes) for node in nodes)

    @contextlib.contextmanager
    def serving(self, command: str) -> Iterator[Job]:
        """Runs a broker or a cluster, which must stop cleanly after the block unless that has killed it."""
        job = self.start(f"exec {command}")
        try:
            until("it is ready", lambda: job.process.poll() is not None or self._is_ready(job), TIMEOUT, pause=0.05)
            if job.process.returncode is not None:
                raise RuntimeError("the start has failed")
            yield job
        except (OSError, RuntimeError) as error:
            raise RuntimeError(f"{error}\n{job.describe()}") from error
        if job.process.returncode != -signal.SIGKILL:
            os.killpg(job.process.pid, signal.SIGINT)
            job.wait()


class Job:
    """A command in its own process group, as in a terminal."""

    def __init__(self, computer: Computer, command: str, stdin: int) -> None:
        self.command = command
        script = "\n".join(["set -e -o pipefail", *computer.profile, f"cd {shlex.quote(str(computer.directory))}", command])
        with tempfile.NamedTemporaryFile(dir=FILES, delete=False) as log:
            self.log = Path(log.name)
            self.process = subprocess.Popen(["bash", "-c", script], env=computer.environment, cwd="/", stdin=stdin, stdout=log, stderr=log,
                                            user=computer.user, group=computer.user, extra_groups=[], start_new_session=True)

    def output(self) -> str:
        return self.log.read_text(errors="replace")

    def describe(self) -> str:
        state = "still runs" if self.process.poll() is None else f"ended with {self.process.returncode}"
        return "\n      ".join([f"`{self.command}` {state}", *self.output().splitlines()[-12:]])

    def wait(self) -> str:
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.wait(TIMEOUT)
        if self.process.returncode != 0:
            raise RuntimeError(self.describe())
        return self.output()
