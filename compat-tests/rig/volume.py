"""A file system that can lose power, freeze or become slow: ext4 on a loop device. After a power failure, it keeps only what the kernel had
written to that device."""

import contextlib
import fcntl
import os
import struct
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

from rig import slow_file, software
from rig.broker import Broker
from rig.steps import until

# The image is sparse.
IMAGE_BYTES = 4 << 30
# From linux/ext4.h: stop all writes at once, and flush neither data nor the journal.
EXT4_IOC_SHUTDOWN = 0x8004587D
EXT4_GOING_FLAGS_NOLOGFLUSH = 2


@contextlib.contextmanager
def on_volumes(*brokers: Broker, can_be_slow: bool = False) -> Iterator[None]:
    """Gives each broker an empty volume as its data directory. Kills the brokers at the end. `slow_reads` needs `can_be_slow`."""
    software.need_linux("ext4")
    if os.geteuid() != 0 or not Path("/dev/loop-control").exists():
        raise software.Missing("needs root and loop devices")
    if can_be_slow and not Path("/dev/fuse").exists():
        raise software.Missing("needs FUSE")
    software.need("mkfs.ext4")
    with contextlib.ExitStack() as stack:
        for broker in brokers:
            with _image(broker).open("xb") as image:
                image.truncate(IMAGE_BYTES)
            software.sh(["mkfs.ext4", "-q", "-E", "lazy_journal_init", _image(broker)])
            if can_be_slow:
                stack.enter_context(slow_file.mounted_over(_image(broker)))
            _mount(broker)
            stack.callback(_unmount, broker)
            # Kafka refuses a folder that is not a partition.
            (broker.data / "lost+found").rmdir()
        yield


def write_back(*brokers: Broker) -> None:
    """Stores everything, as the kernel does after half a minute."""
    software.sh(["sync", "--file-system", *(broker.data for broker in brokers)])


def evict(broker: Broker, pattern: str) -> None:
    """Removes the matching files from the page cache."""
    write_back(broker)
    for path in broker.data.glob(pattern):
        with path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def slow_reads(broker: Broker, seconds: float) -> contextlib.AbstractContextManager[None]:
    """Delays each read of the volume's device."""
    return slow_file.slow_reads(_image(broker), seconds)


@contextlib.contextmanager
def frozen(broker: Broker) -> Iterator[Callable[[], None]]:
    """Makes all writes to the volume hang. Yields a function that thaws it before the end of the block."""
    _require_volume(broker.data)
    # The shell thaws the volume when its input ends, so also if this process is killed.
    script = 'fsfreeze --freeze "$0" || exit; trap "" PIPE; echo frozen; read -r line; fsfreeze --unfreeze "$0"'
    with subprocess.Popen(["sh", "-c", script, broker.data], stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True) as shell:
        if not shell.stdout.readline():
            raise RuntimeError(f"{broker.data} cannot be frozen")
        yield shell.stdin.close


def lose_power(*brokers: Broker) -> None:
    """Kills the brokers at once, and mounts what is left of their volumes."""
    for broker in brokers:
        if broker.process:
            broker.process.kill()
    for broker in brokers:
        _shut_down(broker.data)
    for broker in brokers:
        _unmount(broker)
        _mount(broker)


def _image(broker: Broker) -> Path:
    return Path(broker.directory, "volume.ext4")


def _mount(broker: Broker) -> None:
    broker.data.mkdir()
    software.sh(["mount", "-o", "loop,noinit_itable", _image(broker), broker.data])


def _unmount(broker: Broker) -> None:
    broker.kill()
    software.sh(["umount", broker.data])
    # A mount namespace that was made meanwhile has a copy of the mount, which ends with its folder. Until then the file system lives on, and the
    # next mount would get it as it is.
    broker.data.rmdir()
    until("the loop device is free", lambda: not software.sh(["losetup", "--associated", _image(broker)]))


def _require_volume(mount_point: Path) -> None:
    """On a plain folder, a shutdown or a freeze would stop the computer's own file system."""
    if mount_point.lstat().st_dev == mount_point.parent.stat().st_dev:
        raise RuntimeError(f"{mount_point} is not a volume")


def _shut_down(mount_point: Path) -> None:
    _require_volume(mount_point)
    descriptor = os.open(mount_point, os.O_RDONLY | os.O_NOFOLLOW)
    try:
        fcntl.ioctl(descriptor, EXT4_IOC_SHUTDOWN, struct.pack("I", EXT4_GOING_FLAGS_NOLOGFLUSH))
    finally:
        os.close(descriptor)
