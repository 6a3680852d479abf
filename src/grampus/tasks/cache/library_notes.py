"""Tells the worker which libraries a watched process is loading, so that it can start hashing them.

See `worker/cache/hash_ahead.py`. A lost or wrong note only costs time.
"""

from __future__ import annotations

import os
import re
from contextlib import suppress

LIBRARY = re.compile(
    r"/(site-packages|dist-packages|node_modules|lib(64)?/python3[^/]*)/"
    r"|^(/usr)?/(s?bin|lib\w*|share)/"
    r"|/environments/packages-[0-9a-f]+/"  # The worker's copy of the libraries that Grampus needs.
)
#: A file in the worker's folder, which exists while the worker reads it. Each path ends with NUL.
NOTES = "libraries-to-hash"
MAX_NOTES_BYTES = 4 * 1024 * 1024


def note_if_library(path: str) -> None:
    if LIBRARY.search(path) and (output := os.environ.get("GRAMPUS_OUTPUT")):
        worker_folder = output.rsplit("/", 2)[0]
        with suppress(OSError):
            notes = os.open(f"{worker_folder}/{NOTES}", os.O_WRONLY | os.O_APPEND)
            try:
                if os.lseek(notes, 0, os.SEEK_END) < MAX_NOTES_BYTES:
                    os.write(notes, os.fsencode(path) + b"\0")
            finally:
                os.close(notes)
