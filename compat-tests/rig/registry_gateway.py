"""A server in front of a schema registry. It notes requests, changes responses, counts round trips, and also is an HTTP proxy."""

import json
import ssl
import threading
from collections.abc import Callable
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from rig.registry import Registry, parse

# After this silence, the client has sent all that it sends without a response.
QUIET_SECONDS = 0.2


class Request(NamedTuple):
    method: str
    target: str
    headers: dict[str, str]
    body: str


class Response(NamedTuple):
    """With the status 0, the connection is closed instead."""
    status: int
    body: Any = None
    retry_after: str | None = None


class Gateway(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, registry_port: int, change: Callable[[Request], Response | None] = lambda _: None, counts: bool = False) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.registry_port = registry_port
        self.change = change
        self.counts = counts
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.tunnel_tls: ssl.SSLContext | None = None
        self.requests: list[Request] = []
        self.clients: set[tuple[str, int]] = set()
        self.round_trips = 0
        self.released = threading.Condition()
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def respond(self, request: Request) -> Response:
        self.requests.append(request)
        response = self.change(request) or forward(self.registry_port, request)
        if self.counts:
            self.wait_for_round_trip()
        return response

    def wait_for_round_trip(self) -> None:
        """Responses are held back until the client is silent, and then all leave together."""
        with self.released:
            own = self.round_trips
            while self.round_trips == own:
                seen = len(self.requests)
                self.released.wait(QUIET_SECONDS)
                if (self.round_trips, len(self.requests)) == (own, seen):
                    self.round_trips += 1
                    self.released.notify_all()


def forward(port: int, request: Request) -> Response:
    registry = Registry(port)
    with closing(registry.connection):
        status, _, text = registry.send(request.method, urlsplit(request.target)._replace(scheme="", netloc="").geturl(), request.body)
    return Response(status, parse(text))


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Gateway

    def read_request(self) -> Request:
        self.server.clients.add(self.client_address)
        headers = {name.lower(): value for name, value in self.headers.items()}
        return Request(self.command, self.path, headers, self.rfile.read(int(headers.get("content-length", 0))).decode())

    def do_GET(self) -> None:
        response = self.server.respond(self.read_request())
        if not response.status:
            self.close_connection = True
            return
        body = json.dumps(response.body).encode()
        self.send_response(response.status)
        self.send_header("Content-Length", str(len(body)))
        if response.retry_after:
            self.send_header("Retry-After", response.retry_after)
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_PUT = do_GET

    def do_CONNECT(self) -> None:
        """The other end of the tunnel is this server, too."""
        self.server.requests.append(self.read_request())
        self.send_response(200 if self.server.tunnel_tls else 407)
        self.end_headers()
        if self.server.tunnel_tls:
            self.request = self.server.tunnel_tls.wrap_socket(self.request, server_side=True)
            self.setup()

    def log_message(self, *_: object) -> None:
        pass
