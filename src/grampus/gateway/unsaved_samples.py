"""Counts the samples that no file accounts for yet, so that the count outlasts a crash.

The counts are in shared memory, because a request must not wait for a disk. A gateway locks its
own, and the next one reports those without a lock as dropped.
"""

from __future__ import annotations

import fcntl
import mmap
import os
from collections import Counter
from contextlib import suppress
from pathlib import Path
from random import getrandbits

from grampus.ids import content_hash

MEMORY = Path("/dev/shm")
#: A service has two numbers, so that the event loop and the writing thread each have their own.
TAKEN, SAVED, _BYTES = 0, 1, 16


class UnsavedSamples(dict[str, memoryview]):
    """The numbers by service. `folder` is the one with the records."""

    def __init__(self, folder: Path) -> None:
        self._prefix = f"grampus-{content_hash(bytes(folder))[-16:]}"
        self._own = f"{self._prefix}-{getrandbits(48):x}"

    def __missing__(self, service: str) -> memoryview:
        memory: bytearray | mmap.mmap = bytearray(_BYTES)
        with suppress(OSError), (MEMORY / f"{self._own}-{service}").open("x+b", 0) as file:
            os.fchmod(file.fileno(), 0o600)
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)  # It lasts as long as the mapping.
            file.write(memory)
            memory = mmap.mmap(file.fileno(), _BYTES)
        return self.setdefault(service, memoryview(memory).cast("q"))

    def release(self) -> None:
        """Removes the counts of the services whose samples are all saved."""
        for service in [name for name, each in self.items() if each[TAKEN] == each[SAVED]]:
            with suppress(OSError):
                (MEMORY / f"{self._own}-{service}").unlink()
            del self[service]

    def take_over(self) -> Counter[str]:
        """Adds the counts of gateways that have died to its own, and returns them."""
        lost: Counter[str] = Counter()
        for path in list(MEMORY.glob(f"{self._prefix}-*-*")):
            with suppress(OSError):
                facts = path.lstat()
                if (facts.st_uid, facts.st_size) != (os.geteuid(), _BYTES):
                    continue
                with path.open("rb") as file:
                    fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    numbers, service = memoryview(file.read()).cast("q"), path.name.split("-", 3)[3]
                    path.unlink()
                lost[service] += numbers[TAKEN] - numbers[SAVED]
        for service, count in lost.items():
            self[service][TAKEN] += count
        return +lost
