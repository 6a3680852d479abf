"""The pipes that are stdout and stderr of an attempt. Its shim moves their content to files.

An attempt can't get the files themselves: `> /dev/stdout` opens a stream again, which would empty
a file. See `tasks.stream_order` for how the two streams keep their order.
"""

from __future__ import annotations

import os
import select

from grampus.tasks.stream_order import unread_bytes
from grampus.worker.process.output.files import SlotFiles

#: How long output collects in the pipes, in ms, so that the shim doesn't wake up for each line.
PAUSE_MS = 10
#: There is no pause after this many bytes, because the attempt would soon wait for a full pipe.
_BUSY_BYTES = 16 * 1024
_MAX_READS = 4


class OutputPipes:
    """The pipes of one process and its children. Times are in monotonic ms."""

    def __init__(self, files: SlotFiles, poll: select.poll) -> None:
        """Between pauses, output wakes up `poll`. Raises OSError."""
        self._files, self._poll = files, poll
        out = os.pipe()
        try:
            err = os.pipe()
        except OSError:
            os.close(out[0])
            os.close(out[1])
            raise
        self.readers = out[0], err[0]
        #: They stay open here too, so that the pipes are readable only if they have output.
        self.writers = out[1], err[1]
        #: None while the pipes are polled.
        self.paused_until: int | None = 0
        self._busy_until = 0

    def pause(self, now: int) -> None:
        if self.paused_until is None:
            for fd in self.readers:
                self._poll.unregister(fd)
        self.paused_until = now + PAUSE_MS

    def check(self, now: int) -> None:
        """Moves output to the files, unless there is a pause."""
        if self.paused_until is not None and now < self.paused_until:
            return
        moved = self.drain()
        if moved >= _BUSY_BYTES:
            self._busy_until = now + 10 * PAUSE_MS
        if moved and now >= self._busy_until:
            self.pause(now)
        elif self.paused_until is not None:
            self.paused_until = None
            for fd in self.readers:
                self._poll.register(fd, select.POLLIN)

    def drain(self) -> int:
        """Moves what both pipes held at one moment to the files. Returns the number of bytes."""
        stdout, stderr = self.readers
        out = unread_bytes(stdout)
        for _ in range(_MAX_READS):
            err = unread_bytes(stderr)
            if not err or out == (out := unread_bytes(stdout)):
                break
        if out or err:
            self._files.append(self.readers, (out, err))
        return out + err

    def close(self) -> None:
        self.pause(0)
        for fd in (*self.readers, *self.writers):
            os.close(fd)
