"""Requests as raw bytes, for programs that choose each byte on the wire and cost little beside the broker. Their versions have
no compact fields, so the fields of an answer stand at places that can be counted."""

import socket
import struct
import time
from collections.abc import Sequence

PRODUCE, FETCH, METADATA, API_VERSIONS, CREATE_TOPICS, DELETE_TOPICS, DESCRIBE_QUORUM = 0, 1, 3, 18, 19, 20, 55


def text(value):
    return struct.pack(">h", len(value)) + value.encode()


def blob(value):
    return struct.pack(">i", len(value)) + value


def array(items):
    return struct.pack(">i", len(items)) + b"".join(items)


def frame(key, version, body, correlation=0, client="raw"):
    header = struct.pack(">hhi", key, version, correlation) + text(client)
    return struct.pack(">i", len(header) + len(body)) + header + body


def varint(value):
    rest, out = (value << 1) ^ (value >> 63), bytearray()
    while rest >= 0x80:
        out.append(rest & 0x7F | 0x80)
        rest >>= 7
    return bytes([*out, rest])


def _crc32c_table():
    table = []
    for byte in range(256):
        for _ in range(8):
            byte = byte >> 1 ^ (0x82F63B78 if byte & 1 else 0)
        table.append(byte)
    return table


CRC32C = _crc32c_table()


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc = CRC32C[(crc ^ byte) & 0xFF] ^ crc >> 8
    return crc ^ 0xFFFFFFFF


def batch(values, key=None, timestamp=None, headers=(), producer=(-1, -1, -1), attributes=0):
    """A record batch of format 2 without codec. A value of None is a tombstone. `headers` are pairs; `producer` is id, epoch and sequence."""
    ending = varint(len(headers)) + b"".join(varint(len(part)) + part for header in headers for part in header)
    records, key = b"", varint(-1) if key is None else varint(len(key)) + key
    for number, value in enumerate(values):
        record = b"\0\0" + varint(number) + key + (varint(-1) if value is None else varint(len(value)) + value) + ending
        records += varint(len(record)) + record
    now = int(time.time() * 1000) if timestamp is None else timestamp
    covered = struct.pack(">hiqqqhii", attributes, len(values) - 1, now, now, *producer, len(values)) + records
    return struct.pack(">qiibI", 0, 9 + len(covered), -1, 2, crc32c(covered)) + covered


def api_versions():
    return frame(API_VERSIONS, 2, b"")


def produce(topic, batches, acks=-1, transactional_id=None):
    """`batches`: {partition: batch}."""
    partitions = [struct.pack(">i", partition) + blob(each) for partition, each in batches.items()]
    transaction = text(transactional_id) if transactional_id else struct.pack(">h", -1)
    return frame(PRODUCE, 7, transaction + struct.pack(">hi", acks, 30_000) + array([text(topic) + array(partitions)]))


def produced(topic, answer):
    """The error and the offset in an answer to a Produce of one partition."""
    return struct.unpack_from(">hq", answer, 4 + 2 + len(topic) + 4 + 4)


def all_produced(topic: str, answer: bytes) -> dict[int, tuple[int, int]]:
    """{partition: (error, offset)} in an answer to a Produce of one topic."""
    start = 4 + 2 + len(topic) + 4
    return {partition: (error, offset) for partition, error, offset, _, _ in struct.iter_unpack(">ihqqq", answer[start:-4])}


def fetch(topic, offsets, wait_ms=0, partition_bytes=1 << 20, most_bytes=50 << 20):
    """`offsets`: {partition: offset}; no session."""
    partitions = [struct.pack(">iiqqi", partition, -1, offset, -1, partition_bytes) for partition, offset in offsets.items()]
    return frame(FETCH, 11, struct.pack(">iiiibii", -1, wait_ms, 1, most_bytes, 0, 0, -1)
                 + array([text(topic) + array(partitions)]) + array([]) + text(""))


def metadata(topics=None):
    """By default of all topics."""
    return frame(METADATA, 8, (struct.pack(">i", -1) if topics is None else array([text(topic) for topic in topics])) + b"\0\0\0")


def leaders(answer):
    """{(topic, partition): (leader, number of in-sync replicas)} in an answer to Metadata."""
    at = 4

    def number(form):
        nonlocal at
        at += struct.calcsize(form)
        return struct.unpack_from(form, answer, at - struct.calcsize(form))[0]

    def string():
        nonlocal at
        length = max(number(">h"), 0)
        at += length
        return answer[at - length:at].decode()

    for _ in range(number(">i")):
        number(">i")
        string()
        number(">i")
        string()
    string()
    number(">i")
    found = {}
    for _ in range(number(">i")):
        number(">h")
        topic, _ = string(), number("?")
        for _ in range(number(">i")):
            number(">h")
            partition, leader, _ = number(">i"), number(">i"), number(">i")
            _, in_sync, _ = [[number(">i") for _ in range(number(">i"))] for _ in range(3)]
            found[topic, partition] = leader, len(in_sync)
        number(">i")
    return found


def create_topics(name, partitions, replicas=1):
    return frame(CREATE_TOPICS, 2, array([text(name) + struct.pack(">ih", partitions, replicas) + array([]) + array([])]) + struct.pack(">i?", 30_000, False))


def create_assigned_topic(name: str, partitions: int, replicas: Sequence[int]) -> bytes:
    """All partitions get these replicas, of which the first leads."""
    assignments = [struct.pack(">i", partition) + array([struct.pack(">i", node) for node in replicas]) for partition in range(partitions)]
    return frame(CREATE_TOPICS, 2, array([text(name) + struct.pack(">ih", -1, -1) + array(assignments) + array([])]) + struct.pack(">i?", 30_000, False))


def delete_topic(name: str) -> bytes:
    return frame(DELETE_TOPICS, 1, array([text(name)]) + struct.pack(">i", 30_000))


def created(answer):
    """The error in an answer to CreateTopics of one topic."""
    (length,) = struct.unpack_from(">h", answer, 4 + 4)
    return struct.unpack_from(">h", answer, 4 + 4 + 2 + length)[0]


def elect_preferred_leaders():
    """Version 0, for all partitions."""
    return frame(43, 0, struct.pack(">ii", -1, 60_000))


def describe_quorum():
    """This request exists only with compact fields."""
    name = b"__cluster_metadata"
    return frame(DESCRIBE_QUORUM, 0, b"\0" + b"\2" + bytes([len(name) + 1]) + name + b"\2" + struct.pack(">i", 0) + b"\0\0\0")


def quorum_leader(answer):
    """The leader in an answer to DescribeQuorum."""
    name = len(b"__cluster_metadata")
    return struct.unpack_from(">i", answer, 1 + 2 + 1 + 1 + name + 1 + 4 + 2)[0]


def quorum_epoch(answer: bytes) -> int:
    """The leader's epoch in an answer to DescribeQuorum."""
    name = len(b"__cluster_metadata")
    return struct.unpack_from(">i", answer, 1 + 2 + 1 + 1 + name + 1 + 4 + 2 + 4)[0]


class Connection:
    """`receive_buffer` and `send_buffer` are what the kernel is asked to hold at most, in bytes. With a `login` of rig/security.py, the
    connection uses TLS and SASL."""

    def __init__(self, address, receive_buffer=None, send_buffer=None, timeout=60, login=None):
        self.host, port = address.split(":")
        self.socket = socket.socket()
        for option, size in ((socket.SO_RCVBUF, receive_buffer), (socket.SO_SNDBUF, send_buffer)):
            if size:
                self.socket.setsockopt(socket.SOL_SOCKET, option, size)
        self.socket.settimeout(timeout)
        self.socket.connect((self.host, int(port)))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.buffer = b""
        if login:
            login.establish(self)

    def start_tls(self, context):
        self.socket = context.wrap_socket(self.socket, server_hostname=self.host)
        return self

    def send(self, request):
        self.socket.sendall(request)

    def call(self, request):
        self.send(request)
        return self.read()

    def read(self):
        """One answer without its correlation id."""
        self._fill(4)
        size = 4 + struct.unpack_from(">i", self.buffer)[0]
        self._fill(size)
        answer, self.buffer = self.buffer[8:size], self.buffer[size:]
        return answer

    def _fill(self, size):
        """Joins the pieces once, since a response can have megabytes. They are kept after a timeout."""
        pieces = [self.buffer]
        missing = size - len(self.buffer)
        try:
            while missing > 0:
                more = self.socket.recv(65536)
                if not more:
                    raise ConnectionError("the broker has hung up")
                pieces.append(more)
                missing -= len(more)
        finally:
            self.buffer = b"".join(pieces)

    def close(self):
        self.socket.close()


def create_topic(address, name, partitions=1, login=None):
    """Creates a topic and waits until its last partition is served."""
    connection = Connection(address, login=login)
    answer = connection.call(create_topics(name, partitions))
    if error := created(answer):
        raise RuntimeError(f"creating {name} was refused with {error}")
    while True:
        answer = connection.call(fetch(name, {partitions - 1: 0}))
        (error,) = struct.unpack_from(">h", answer, 4 + 2 + 4 + 4 + 2 + len(name) + 4 + 4)
        if error not in (3, 6):
            break
        time.sleep(0.01)
    connection.close()
