"""Prometheus collects the metrics of a broker under load, and each query of the dashboard for Grafana must return values."""

import json
import subprocess
import tempfile
import time
import urllib.parse
import urllib.request
from contextlib import contextmanager
from pathlib import Path

from rig import software
from rig.broker import Broker, free_ports

DASHBOARD = software.REPOSITORY / "config" / "grafana-dashboard.json"
# What Grafana puts in place of its variables.
VARIABLES = {"$topic": ".*", "$group": ".*", "$__rate_interval": "10s"}
SECONDS = 60


def queries():
    """{title of a panel: its query}"""
    panels = json.loads(DASHBOARD.read_text())["panels"]
    found = {f"{panel['title']}": target["expr"] for panel in panels for target in panel.get("targets", [])}
    for name, value in VARIABLES.items():
        found = {title: query.replace(name, value) for title, query in found.items()}
    return found


@contextmanager
def prometheus(directory, target):
    """The address of a server that collects the metrics of `target` each second."""
    software.need("prometheus")
    settings, port = directory / "prometheus.yml", free_ports(1)[0]
    settings.write_text(json.dumps({"global": {"scrape_interval": "1s"},
                                    "scrape_configs": [{"job_name": "ottla", "static_configs": [{"targets": [target]}]}]}))
    with open(directory / "prometheus.log", "wb") as log:
        process = subprocess.Popen(["prometheus", f"--config.file={settings}", f"--storage.tsdb.path={directory / 'prometheus'}",
                                    f"--web.listen-address=127.0.0.1:{port}"], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    try:
        yield f"127.0.0.1:{port}"
    finally:
        process.terminate()
        process.wait(SECONDS)


def values(address, query):
    """The values that a query returns now."""
    try:
        with urllib.request.urlopen(f"http://{address}/api/v1/query?{urllib.parse.urlencode({'query': query})}") as answer:
            return [sample["value"][1] for sample in json.load(answer)["data"]["result"]]
    except OSError:
        return []


def run(_):
    http = f"127.0.0.1:{free_ports(1)[0]}"
    with tempfile.TemporaryDirectory(prefix="ottla-dashboard-") as scratch:
        directory = Path(scratch)
        with Broker(directory, settings=[f"ottla.http.listener={http}"]).format().start() as broker, prometheus(directory, http) as address:
            shop = subprocess.Popen([software.venv("confluent-kafka==2.16.2"), software.CLIENTS / "shop.py", broker.address], stdout=subprocess.PIPE)
            try:
                shop.stdout.readline()
                software.sh([broker.binary, "share-groups", "--bootstrap-server", broker.address,
                             *"--reset-offsets --group workers --topic orders --to-earliest --execute".split()])
                waiting, deadline = queries(), time.monotonic() + SECONDS
                count = len(waiting)
                while waiting and time.monotonic() < deadline:
                    time.sleep(0.5)
                    waiting = {title: query for title, query in waiting.items() if set(values(address, query)) <= {"NaN"}}
            finally:
                shop.kill()
                shop.wait()
    for title, query in waiting.items():
        print(f"FAIL  {title}: no values for {query}", flush=True)
    return count - len(waiting), len(waiting)
