"""A network of Linux namespaces: one for each node, and one for the clients. Packets can be dropped from any of them to any other. Needs root."""

import contextlib
import ctypes
import os
import subprocess
from collections.abc import Iterator

from rig import software

CLONE_NEWNET = 0x40000000
# The place of the clients; nodes have the numbers from 1.
CLIENTS = 0
# No interface has this address, so packets to it get lost.
NOWHERE = "02:00:00:00:00:00"


def missing():
    """Why this process cannot create a network; None if it can."""
    if os.geteuid() != 0:
        return "network namespaces need root"
    name = f"ottla-{os.getpid()}-trial"
    for command in (["ip", "netns", "add", name], ["ip", "-n", name, "link", "add", "bridge", "type", "bridge"], ["ip", "netns", "delete", name]):
        try:
            done = subprocess.run(command, capture_output=True, text=True)
        except FileNotFoundError:
            return "the command ip is missing"
        if done.returncode:
            subprocess.run(["ip", "netns", "delete", name], capture_output=True)
            return f"network namespaces are not permitted: {done.stderr.strip()}"
    return None


class Network:
    """Within the `with` block, new sockets and processes of this thread belong to the namespace of the clients."""

    def __init__(self, nodes):
        self.places = range(nodes + 1)

    @staticmethod
    def host(place):
        return f"10.0.0.{place + 1}"

    @staticmethod
    def _namespace(place):
        return f"ottla-{os.getpid()}-{place}"

    def inside(self, place):
        """The beginning of a command that runs there."""
        return "ip", "netns", "exec", self._namespace(place)

    def _ip(self, place, *words):
        software.sh(["ip", "-n", self._namespace(place), *words])

    def cut(self, sender, receiver):
        """From now on, all packets from one place to the other get lost."""
        self._ip(sender, "neigh", "replace", self.host(receiver), "lladdr", NOWHERE, "dev", "eth0", "nud", "permanent")

    def heal(self):
        for place in self.places:
            self._ip(place, "neigh", "flush", "dev", "eth0", "nud", "permanent")

    def __enter__(self):
        self.outside = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
        for place in self.places:
            software.sh(["ip", "netns", "add", self._namespace(place)])
        # The bridge is beside the clients, where no firewall of this machine applies.
        self._ip(CLIENTS, "link", "add", "bridge", "type", "bridge")
        self._ip(CLIENTS, "link", "set", "bridge", "up")
        for place in self.places:
            port = f"port{place}"
            self._ip(CLIENTS, "link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", self._namespace(place))
            self._ip(CLIENTS, "link", "set", port, "master", "bridge", "up")
            self._ip(place, "address", "add", f"{self.host(place)}/24", "dev", "eth0")
            for interface in ("lo", "eth0"):
                self._ip(place, "link", "set", interface, "up")
        with open(f"/run/netns/{self._namespace(CLIENTS)}") as clients:
            self._enter(clients.fileno())
        return self

    def __exit__(self, *_):
        self._enter(self.outside)
        os.close(self.outside)
        for place in self.places:
            with contextlib.suppress(RuntimeError):
                software.sh(["ip", "netns", "delete", self._namespace(place)])

    @staticmethod
    def _enter(descriptor):
        libc = ctypes.CDLL(None, use_errno=True)
        if libc.setns(descriptor, CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), "setns")


@contextlib.contextmanager
def loopback_only() -> Iterator[None]:
    """This thread and the processes that it starts reach only each other."""
    with open("/proc/thread-self/ns/net") as outside:
        if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), "unshare")
        try:
            software.sh(["ip", "link", "set", "lo", "up"])
            yield
        finally:
            Network._enter(outside.fileno())
