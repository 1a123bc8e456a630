"""A file whose reads can be made slow, as the image of a loop device. It is a FUSE file system that consists of one file.

The broker makes its system calls itself, so a preloaded library cannot delay them, and many kernels lack dm-delay. The numbers and
structures are those of linux/fuse.h."""

import contextlib
import errno
import os
import stat
import struct
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

GETATTR, OPEN, READ, WRITE, RELEASE, FSYNC, FLUSH, INIT = 3, 14, 15, 16, 18, 20, 25, 26
FORGET, INTERRUPT, BATCH_FORGET = 2, 36, 42
FOPEN_DIRECT_IO, FUSE_BIG_WRITES = 1, 1 << 5
REQUEST_HEADER_BYTES = WRITE_HEADER_BYTES = 40
MAX_WRITE_BYTES = 128 << 10


@contextlib.contextmanager
def mounted_over(image: Path) -> Iterator[None]:
    """Passes all reads and writes of the file through a server. It is a process of its own, because this one waits for the file."""
    with open("/dev/fuse", "r+b", buffering=0) as device, image.open("r+b") as contents:
        descriptors = (device.fileno(), contents.fileno())
        options = f"fd={device.fileno()},rootmode={stat.S_IFREG:o},user_id=0,group_id=0"
        subprocess.run(["mount", "--internal-only", "--no-canonicalize", "-t", "fuse", "-o", options, "slow-file", image],
                       pass_fds=descriptors, check=True)
        server = subprocess.Popen([sys.executable, "-I", __file__, *map(str, descriptors), _latency_file(image)], pass_fds=descriptors,
                                  start_new_session=True)
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", image], check=False)
        server.kill()
        server.wait()


@contextlib.contextmanager
def slow_reads(image: Path, seconds: float) -> Iterator[None]:
    """Delays each read of the file."""
    _latency_file(image).write_text(str(seconds))
    try:
        yield
    finally:
        _latency_file(image).unlink()


def _latency_file(image: Path) -> Path:
    return image.with_suffix(".latency")


def _respond(operation: int, body: bytes, contents: int, latency_file: Path) -> bytes | None:
    """The body of the response, or None if the operation is not supported."""
    if operation == INIT:
        return struct.pack("=IIIIHHI", 7, 22, 0, FUSE_BIG_WRITES, 0, 0, MAX_WRITE_BYTES)
    if operation == GETATTR:
        size = os.fstat(contents).st_size
        return struct.pack("=QII6Q10I", 3600, 0, 0, 1, size, size // 512, 0, 0, 0, 0, 0, 0, stat.S_IFREG | 0o600, 1, 0, 0, 0, 4096, 0)
    if operation == OPEN:
        return struct.pack("=QII", 0, FOPEN_DIRECT_IO, 0)
    if operation == READ:
        _, offset, size = struct.unpack_from("=QQI", body)
        with contextlib.suppress(FileNotFoundError):
            time.sleep(float(latency_file.read_text() or 0))
        return os.pread(contents, size, offset)
    if operation == WRITE:
        _, offset, size = struct.unpack_from("=QQI", body)
        return struct.pack("=II", os.pwrite(contents, body[WRITE_HEADER_BYTES:WRITE_HEADER_BYTES + size], offset), 0)
    return b"" if operation in (RELEASE, FSYNC, FLUSH) else None


def _serve(device: int, contents: int, latency_file: Path) -> None:
    while True:
        try:
            request = os.read(device, 2 * MAX_WRITE_BYTES)
        except OSError as error:
            if error.errno == errno.ENODEV:
                return
            raise
        _, operation, unique = struct.unpack_from("=IIQ", request)
        if operation in (FORGET, INTERRUPT, BATCH_FORGET):
            continue
        body = _respond(operation, request[REQUEST_HEADER_BYTES:], contents, latency_file)
        code, body = (-errno.ENOSYS, b"") if body is None else (0, body)
        # The kernel refuses the response to a request that was interrupted.
        with contextlib.suppress(FileNotFoundError):
            os.write(device, struct.pack("=IiQ", 16 + len(body), code, unique) + body)


if __name__ == "__main__":
    _serve(int(sys.argv[1]), int(sys.argv[2]), Path(sys.argv[3]))
