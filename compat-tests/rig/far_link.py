"""Links to a broker that is far away: one delays bytes, and one counts a command's round trips."""

import contextlib
import math
import queue
import select
import socket
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from rig.broker import Broker
from rig.steps import require


def listen_for(broker: Broker) -> socket.socket:
    """Opens a port that the broker advertises from its next start on."""
    listener = socket.create_server(("127.0.0.1", 0))
    protocol = "SASL_SSL" if broker.security else "PLAINTEXT"
    with broker.properties.open("a") as file:
        file.write(f"advertised.listeners={protocol}://{address_of(listener)},CONTROLLER://{broker.host}:{broker.ports[1]}\n")
    return listener


def address_of(listener: socket.socket) -> str:
    return f"127.0.0.1:{listener.getsockname()[1]}"


def connect(client: socket.socket, broker: Broker, port: int = 0) -> socket.socket:
    server = socket.create_connection((broker.host, port or broker.ports[0]))
    for each in (client, server):
        each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return server


def copy_late(source: socket.socket, sink: socket.socket, seconds: float) -> None:
    chunks: queue.SimpleQueue[tuple[float, bytes] | None] = queue.SimpleQueue()

    def read() -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 20):
                chunks.put((time.monotonic() + seconds, data))
        chunks.put(None)

    threading.Thread(target=read, daemon=True).start()
    with contextlib.suppress(OSError):
        for due, data in iter(chunks.get, None):
            time.sleep(max(0, due - time.monotonic()))
            sink.sendall(data)
        sink.shutdown(socket.SHUT_RDWR)


@contextlib.contextmanager
def delayed(broker: Broker, round_trip_seconds: float, port: int = 0) -> Iterator[str]:
    """Gives the address of a link without a limit on bandwidth. The broker must start afterwards, unless the link leads to another `port` of it."""
    def serve(client: socket.socket) -> None:
        # TCP's handshake.
        time.sleep(round_trip_seconds)
        with contextlib.suppress(OSError), client, connect(client, broker, port) as server:
            threading.Thread(target=copy_late, args=[client, server, round_trip_seconds / 2], daemon=True).start()
            copy_late(server, client, round_trip_seconds / 2)

    def accept() -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=serve, args=[listener.accept()[0]], daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) if port else listen_for(broker) as listener:
        threading.Thread(target=accept, daemon=True).start()
        yield address_of(listener)


def whole_frames(data: bytearray) -> int:
    count = end = 0
    while (end := end + 4 + int.from_bytes(data[end:end + 4])) <= len(data):
        count += 1
    return count


class HeldConnection:
    """Passes requests on at once, and keeps their responses."""

    def __init__(self, client: socket.socket, broker: Broker) -> None:
        self.client, self.server = client, connect(client, broker)
        self.requests, self.responses = bytearray(), bytearray()
        self.released = 0

    def receive(self, readable: list[socket.socket]) -> bool:
        """Returns False if the connection has ended."""
        with contextlib.suppress(OSError, EOFError):
            for source, kept in ((self.server, self.responses), (self.client, self.requests)):
                if source in readable:
                    if not (data := source.recv(1 << 18)):
                        raise EOFError
                    kept.extend(data)
                    if source is self.client:
                        self.server.sendall(data)
            return True
        self.client.close()
        self.server.close()
        return False

    def has_all_responses(self) -> bool:
        return whole_frames(self.requests) == self.released + whole_frames(self.responses)

    def release(self) -> None:
        self.released += whole_frames(self.responses)
        with contextlib.suppress(OSError):
            self.client.sendall(self.responses)
        self.responses.clear()


def is_asleep(pid: int) -> bool:
    with contextlib.suppress(OSError):
        return all(it.read_text().rpartition(") ")[2].startswith("S") for it in Path(f"/proc/{pid}/task").glob("*/stat"))
    return False


def count_round_trips(listener: socket.socket, broker: Broker, command: Sequence[str | Path], max_silence: float = math.inf) -> tuple[int, str]:
    """Runs a command against a broker without TLS; returns its round trips in a row, without those of TCP, and its output.

    Responses are held until all have arrived and the command can do nothing more. A process that waits for a processor does not sleep,
    so the count does not depend on the machine's load. A program that spins while it waits needs `max_silence`: after so many seconds without a byte,
    it counts as asleep."""
    connections: list[HeldConnection] = []
    count = quiet_polls = 0
    last_traffic = time.monotonic()
    with tempfile.TemporaryFile("w+") as output, subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output) as process:
        while process.poll() is None or connections:
            was_asleep = is_asleep(process.pid) or time.monotonic() - last_traffic > max_silence
            readable = select.select([listener, *(end for it in connections for end in (it.client, it.server))], [], [], 0.002)[0]
            connections = [it for it in connections if it.receive(readable)]
            if readable:
                last_traffic = time.monotonic()
            if listener in readable:
                connections.append(HeldConnection(listener.accept()[0], broker))
            # Threads are looked at one after the other, and one may just have woken another.
            quiet_polls = quiet_polls + 1 if was_asleep and not readable else 0
            if quiet_polls >= 3 and any(it.responses for it in connections) and all(it.has_all_responses() for it in connections):
                count += 1
                for connection in connections:
                    connection.release()
                last_traffic = time.monotonic()
        output.seek(0)
        text = output.read()
    require(process.returncode == 0, f"{command[1:]} ended with {process.returncode}: {text[-2000:]}")
    return count, text
