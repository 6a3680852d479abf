"""What tests run in a work process."""

import os
from pathlib import Path


def pid(queries):
    return b"%d" % os.getpid()


def read(queries, path):
    return Path(path).read_bytes()


def allocate(queries, size):
    return bytes(size)[:1]


def die(queries):
    os._exit(1)
