"""A TCP proxy on this computer, which can be restarted."""

import contextlib
import socket
import struct
import threading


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
                for source, sink in ((client, server), (server, client)):
                    threading.Thread(target=self._copy, args=[source, sink], daemon=True).start()

    def _copy(self, source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                with self.gate:
                    pass
                sink.sendall(data)
        with self.lock:
            self.open.discard(source)
            with contextlib.suppress(OSError):
                sink.shutdown(socket.SHUT_RDWR)
            source.close()
