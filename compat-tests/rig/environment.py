"""Keeps the variables of one check from the brokers of the others."""

import contextlib
import os
from collections.abc import Iterator

# Defaults of the checks' options. A broker would take them for settings, and warn.
OPTIONS = ("KAFKA_SOURCE",)


@contextlib.contextmanager
def own_environment() -> Iterator[None]:
    """Hides `OPTIONS`, and undoes all changes afterwards. It never clears the environment, since downloads run in another thread."""
    before = dict(os.environ)
    for name in OPTIONS:
        os.environ.pop(name, None)
    try:
        yield
    finally:
        for name in os.environ.keys() - before.keys():
            del os.environ[name]
        os.environ.update(before)
