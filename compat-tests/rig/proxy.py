"""A TCP proxy on this computer, which can be restarted."""

import contextlib
import socket
import struct
import threading
from collections.abc import Callable, Iterator
from typing import Self

from rig import wire


class Proxy:
    """Passes the connections to `port` on to `target`, while it runs."""

    def __init__(self, port: int, target: int) -> None:
        self.port, self.target = port, target
        # Whoever holds it holds up all bytes.
        self.gate = threading.Lock()
        self.lock = threading.Lock()
        self.listener: socket.socket | None = None
        self.open: set[socket.socket] = set()

    def start(self) -> None:
        self.listener = socket.create_server(("127.0.0.1", self.port))
        threading.Thread(target=self._accept, args=[self.listener], daemon=True).start()

    def stop(self) -> None:
        """Ends all connections, and refuses new ones."""
        with self.lock:
            for each in filter(None, [self.listener, *self.open]):
                with contextlib.suppress(OSError):
                    each.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                    each.shutdown(socket.SHUT_RDWR)
                each.close()
            self.listener, self.open = None, set()

    def _accept(self, listener: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, _ = listener.accept()
                server = socket.socket()
                with self.lock:
                    if self.listener is not listener or server.connect_ex(("127.0.0.1", self.target)):
                        client.close()
                        server.close()
                        continue
                    self.open |= {client, server}
                    # Before a thread can close either: an error here would end this loop.
                    for each in (client, server):
                        each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                for direction in ((client, server, self._requests(client)), (server, client, self._responses(server))):
                    threading.Thread(target=self._copy, args=direction, daemon=True).start()

    def _requests(self, client: socket.socket) -> Iterator[bytes]:
        return _chunks(client)

    def _responses(self, server: socket.socket) -> Iterator[bytes]:
        return _chunks(server)

    def _copy(self, source: socket.socket, sink: socket.socket, chunks: Iterator[bytes]) -> None:
        with contextlib.suppress(OSError):
            for data in chunks:
                with self.gate:
                    pass
                sink.sendall(data)
        with self.lock:
            self.open.discard(source)
            with contextlib.suppress(OSError):
                sink.shutdown(socket.SHUT_RDWR)
            source.close()


class ProduceProxy(Proxy):
    """Shows the next Produce request to `on_produce`. Unless that returns true, the request is not passed on, and its connection ends."""

    on_produce: Callable[[bytes], object] | None = None

    def _requests(self, client: socket.socket) -> Iterator[bytes]:
        for request in _frames(client):
            if self.on_produce and request[4:6] == wire.PRODUCE.to_bytes(2):
                passes, self.on_produce = self.on_produce, None
                if not passes(request):
                    return
            yield request


class Interceptor(Proxy):
    """Calls `on_request` with the API key and the bytes of each request before it passes the request on. It also calls `on_response` with each
    chunk that the broker sends, and drops the chunk unless that returns true. The proxy runs within a `with` block."""

    def __init__(self, port: int, target: int, on_request: Callable[[int, bytes], object] = lambda *_: None,
                 on_response: Callable[[bytes], bool] = lambda _: True) -> None:
        super().__init__(port, target)
        self.on_request, self.on_response = on_request, on_response

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def _requests(self, client: socket.socket) -> Iterator[bytes]:
        for request in _frames(client):
            self.on_request(int.from_bytes(request[4:6]), request)
            yield request

    def _responses(self, server: socket.socket) -> Iterator[bytes]:
        return filter(self.on_response, _chunks(server))


def _frames(source: socket.socket) -> Iterator[bytes]:
    with source.makefile("rb") as stream:
        while size := stream.read(4):
            yield size + stream.read(int.from_bytes(size))


def _chunks(source: socket.socket) -> Iterator[bytes]:
    while data := source.recv(1 << 16):
        yield data
