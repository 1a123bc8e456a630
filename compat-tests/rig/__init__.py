"""Shared by the checks: installation of software, and brokers to test."""

import sys

# Scripts import this package before anything that an older Python fails on, such as the 3.9 of macOS.
# The training also runs in the Dockerfile, with Debian's Python.
MIN_PYTHON = (3, 11) if sys.argv[0].endswith("train") else (3, 14)
if sys.version_info < MIN_PYTHON:
    sys.exit(f"error: {sys.argv[0]} needs Python 3.{MIN_PYTHON[1]} or newer, and {sys.executable} is {sys.version.split()[0]}. "
             "On macOS: brew install python")
