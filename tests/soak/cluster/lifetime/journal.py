"""Prints progress and problems as they occur, counts what has succeeded, and keeps the records."""

from __future__ import annotations

import json
import threading
import time
import traceback
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


class Journal:
    def __init__(self, folder: Path) -> None:
        self._folder, self._lock = folder, threading.RLock()
        folder.mkdir(parents=True)
        self.began = time.time()
        self.counts: Counter[str] = Counter()
        self.problems: list[str] = []

    def say(self, text: str) -> None:
        line = f"{time.strftime('%T')} {(time.time() - self.began) / 60:5.1f} min  {text}"
        with self._lock, (self._folder / "progress.txt").open("a") as file:
            print(line, flush=True)
            print(line, file=file)

    def record(self, subject: str, **fields: object) -> None:
        with self._lock, (self._folder / f"{subject}.jsonl").open("a") as file:
            print(json.dumps({"at": time.time(), **fields}, default=str), file=file)

    def count(self, what: str, times: int = 1) -> None:
        with self._lock:
            self.counts[what] += times

    def problem(self, text: str) -> None:
        self.problems.append(f"{time.strftime('%T')} {text.splitlines()[0][:300]}")
        self.say(f"PROBLEM {text}")

    @contextmanager
    def checking(self, what: str) -> Iterator[None]:
        """Turns a failure of the block into a problem, so that the run continues."""
        try:
            yield
        except Exception as error:
            where = "".join(traceback.format_tb(error.__traceback__, 5)[1:]).rstrip()
            self.problem(f"{what}: {type(error).__name__}: {str(error)[:2000]}\n{where}")
