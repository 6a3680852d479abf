"""`grampus` on a machine that is alive but wrong: `python wrong_machine.py FILE ARGUMENT...`.

FILE is a JSON object, which may be missing and may change at any time:

- `skew`: by how many ms the wall clock is ahead
- `sync`: how many seconds each sync takes in addition
- `free`: how many free bytes the disks report
- `largest`: Raft messages with more bytes than this are lost, as on a link with a wrong MTU
"""

from __future__ import annotations

import json
import os
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path

from grampus.cli.main import main
from grampus.clock import SystemClock
from grampus.consensus.raft.replica import RaftReplica
from grampus.system import disk_space


class Faults:
    def __init__(self, file: Path) -> None:
        self._file = file
        self._values: dict[str, float] = {}

    def install(self) -> None:
        self._read()
        threading.Thread(target=self._follow, daemon=True).start()
        now, disk_bytes, step = SystemClock.now, disk_space.disk_bytes, RaftReplica.step

        def short_disk(path):
            total, free = disk_bytes(path)
            return total, self._values.get("free", free)

        def lossy_step(replica, messages):
            largest = self._values.get("largest", sys.maxsize)
            step(replica, [each for each in messages if len(each) <= largest])

        RaftReplica.step = lossy_step
        SystemClock.now = lambda clock: now(clock) + self._values.get("skew", 0)
        disk_space.disk_bytes = short_disk
        os.fsync, os.fdatasync = self._slowed(os.fsync), self._slowed(os.fdatasync)

    def _slowed(self, sync):
        def slow_sync(fd: int) -> None:
            if seconds := self._values.get("sync"):
                time.sleep(seconds)
            sync(fd)

        return slow_sync

    def _follow(self) -> None:
        while True:
            time.sleep(0.2)
            self._read()

    def _read(self) -> None:
        with suppress(FileNotFoundError, ValueError):
            self._values = json.loads(self._file.read_text())


if __name__ == "__main__":
    Faults(Path(sys.argv[1])).install()
    main(sys.argv[2:])
