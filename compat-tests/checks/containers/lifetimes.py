"""Follows the engine's events, to see how containers that another program owns start and stop."""

import json
import re
import subprocess
import time
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field

from checks.containers.docker import docker, moment
from rig.steps import until

# By default, Docker kills a container 10 s after SIGTERM.
GRACE_SECONDS = 10


@dataclass
class Lifetime:
    # When each kind of event first happened.
    events: dict[str, float] = field(default_factory=dict)
    exit_code: str = ""
    log: Future[str] = field(default_factory=Future)

    def stop_seconds(self) -> float:
        return self.events["die"] - self.events.get("kill", self.events["die"])

    def __str__(self) -> str:
        ready = re.search(r"(?m)^(\S+) .*Kafka Server started", self.log.result(GRACE_SECONDS))
        start = f"ready {moment(ready[1]) - self.events['create']:.2f} s after its creation" if ready else "never ready"
        return f"{start}, ended {self.stop_seconds():.2f} s after the first signal, with {self.exit_code}"


@contextmanager
def lifetimes(*images: str) -> Iterator[dict[str, Lifetime]]:
    """Those of the containers with these images, by id. The block must start at least one, and end them all."""
    found: dict[str, Lifetime] = defaultdict(Lifetime)
    command = ["docker", "events", f"--since={time.time():.6f}", "--format={{json .}}", "--filter=type=container", *(f"--filter=image={it}" for it in images)]
    with ThreadPoolExecutor() as pool, subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as events:
        def follow() -> None:
            for event in map(json.loads, events.stdout or ()):
                action, actor = event["Action"], event["Actor"]
                lifetime = found[actor["ID"]]
                if action == "start":
                    lifetime.log = pool.submit(docker, "logs", "--follow", "--timestamps", actor["ID"], timeout=600)
                elif action == "die":
                    lifetime.exit_code = actor["Attributes"]["exitCode"]
                lifetime.events.setdefault(action, event["timeNano"] / 1e9)

        pool.submit(follow)
        try:
            yield found
            until("all containers have ended", lambda: found and all("die" in it.events for it in list(found.values())), GRACE_SECONDS)
        finally:
            events.terminate()
