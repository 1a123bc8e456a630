"""The parts of `packages/release`."""

import sys

# Scripts import this package before anything that an older Python fails on, such as the 3.9 of macOS.
MIN_PYTHON = (3, 14)
if sys.version_info < MIN_PYTHON:
    sys.exit(f"error: {sys.argv[0]} needs Python 3.14 or newer, and {sys.executable} is {sys.version.split()[0]}. On macOS: brew install python")
