"""Masks the secrets that an attempt fetches while it runs, which its worker doesn't know.

From the first secret on, stdout and stderr pass through a filter, so no secret reaches the disk.
The filter is a process: a thread would hang when C code fills the pipe while it holds the GIL.
"""

from __future__ import annotations

import json
import os
import select
import signal
import sys
import threading
import warnings
from contextlib import suppress

from grampus.domain.secrets.secret import SECRETS
from grampus.tasks.masking.masks import Masks

#: How long the attempt waits for the filter while leftover processes keep its pipes open.
_FINISH_S = 2


class MaskedOutput:
    def __init__(self) -> None:
        #: Where each text came from; "" if it may appear in results.
        self._sources: dict[str, str] = {}
        self._lock = threading.RLock()
        #: Copies of the original streams, by descriptor.
        self._streams: dict[int, int] = {}
        #: A file in memory with a line for each text, and a pipe that closes with the filter.
        self._texts = self._done = -1

    def add(self, text: str, source: str = "") -> None:
        with self._lock:
            if not text.strip() or text in self._sources:
                return
            self._sources[text] = source
            if not self._streams:
                self._start()
            os.write(self._texts, json.dumps(text).encode() + b"\n")

    @property
    def sources(self) -> dict[str, str]:
        return dict(self._sources)

    def mask(self, text: str) -> str:
        return _masks_of(list(self._sources)).mask_text(text) if self._sources else text

    def find_secret(self, data: bytes) -> str:
        """Returns the source of a secret in a result, or ""."""
        for text, source in self._sources.items():
            if source and _masks_of([text]).find_secret([data]):
                return source
        return ""

    def finish(self) -> None:
        """Restores the streams, and waits until the filter has written everything."""
        if self._streams:
            _flush()
            for fd, original in self._streams.items():
                os.dup2(original, fd)
            poll = select.poll()
            poll.register(self._done)
            poll.poll(_FINISH_S * 1000)
            for fd in (*self._streams.values(), self._texts, self._done):
                os.close(fd)
            self._streams = {}

    def _start(self) -> None:
        from grampus.system.syscalls import memfd_create

        _flush()
        self._texts = memfd_create("masks")
        self._done, alive = os.pipe()
        pipes = {fd: os.pipe() for fd in (1, 2)}
        with warnings.catch_warnings(action="ignore"):  # The filter needs no other thread's locks.
            is_filter = os.fork() == 0
        if is_filter:
            try:
                targets = {source: fd for fd, (source, _) in pipes.items()}
                _close_all_but({1, 2, alive, self._texts, *targets})
                _filter(targets, self._texts)
            finally:
                os._exit(0)
        os.close(alive)
        for fd, (source, sink) in pipes.items():
            self._streams[fd] = os.dup(fd)
            os.dup2(sink, fd)
            os.close(source)
            os.close(sink)


def _masks_of(texts: list[str]) -> Masks:
    return Masks({f"{SECRETS}{number}": text for number, text in enumerate(texts)})


def _flush() -> None:
    for stream in (sys.stdout, sys.stderr):
        with suppress(AttributeError, OSError, ValueError):
            stream.flush()


def _close_all_but(kept: set[int]) -> None:
    """Otherwise, the filter would keep the task's connections and locks open."""
    for fd in set(map(int, os.listdir("/proc/self/fd"))) - kept:
        with suppress(OSError):
            os.close(fd)


def _filter(targets: dict[int, int], texts: int) -> None:
    """Copies each pipe to its target until all are closed."""
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, signal.SIG_IGN)  # A cancelled task may still print.
    masks, known = _masks_of([]), 0
    # For each pipe: the last bytes that were written, and those that may be the start of a secret.
    tails = dict.fromkeys(targets, (b"", b""))
    poll = select.poll()
    for source in targets:
        poll.register(source, select.POLLIN)
    while tails:
        for source, _ in poll.poll():
            new = os.read(source, 65536)
            if (size := os.fstat(texts).st_size) != known:
                lines = os.pread(texts, size, 0).split(b"\n")[:-1]
                masks, known = _masks_of([json.loads(line) for line in lines]), size
            written, held = tails.pop(source)
            data = written + held + new
            end = max(len(written), len(data) - (masks.open_end(data) if new else 0))
            with open(targets[source], "wb", closefd=False) as target:
                target.write(masks.mask(data)[len(written) : end])
            if new:
                tails[source] = masks.context(data, end), data[end:]
            else:
                poll.unregister(source)
