"""A file system that can lose power: ext4 on a loop device, which then keeps only what the kernel had written to that device."""

import contextlib
import fcntl
import os
import struct
from collections.abc import Iterator
from pathlib import Path

from rig import software
from rig.broker import Broker
from rig.steps import until

# The image is sparse.
IMAGE_BYTES = 4 << 30
# From linux/ext4.h: stop all writes at once, and flush neither data nor the journal.
EXT4_IOC_SHUTDOWN = 0x8004587D
EXT4_GOING_FLAGS_NOLOGFLUSH = 2


@contextlib.contextmanager
def on_volumes(*brokers: Broker) -> Iterator[None]:
    """Gives each broker an empty volume as its data directory. Kills the brokers at the end."""
    software.need_linux("ext4")
    if os.geteuid() != 0 or not Path("/dev/loop-control").exists():
        raise software.Missing("needs root and loop devices")
    software.need("mkfs.ext4")
    with contextlib.ExitStack() as stack:
        for broker in brokers:
            with _image(broker).open("xb") as image:
                image.truncate(IMAGE_BYTES)
            software.sh(["mkfs.ext4", "-q", "-E", "lazy_journal_init", _image(broker)])
            _mount(broker)
            stack.callback(_unmount, broker)
            # Kafka refuses a folder that is not a partition.
            (broker.data / "lost+found").rmdir()
        yield


def write_back(*brokers: Broker) -> None:
    """Stores everything, as the kernel does after half a minute."""
    software.sh(["sync", "--file-system", *(broker.data for broker in brokers)])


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


def _shut_down(mount_point: Path) -> None:
    descriptor = os.open(mount_point, os.O_RDONLY | os.O_NOFOLLOW)
    try:
        # On a plain folder, the call would stop the computer's own file system.
        if os.fstat(descriptor).st_dev == mount_point.parent.stat().st_dev:
            raise RuntimeError(f"{mount_point} is not a volume")
        fcntl.ioctl(descriptor, EXT4_IOC_SHUTDOWN, struct.pack("I", EXT4_GOING_FLAGS_NOLOGFLUSH))
    finally:
        os.close(descriptor)
