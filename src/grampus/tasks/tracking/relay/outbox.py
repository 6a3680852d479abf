"""Holds what a task logs, and sends it to the cluster in batches, so that training doesn't wait."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable
from contextlib import suppress

from grampus.tasks.tracking.mlflow_runs import Fields, MlflowError
from grampus.tasks.tracking.relay.servers import UNAVAILABLE, Servers

INTERVAL_S = 1.0
MAX_HELD = 200_000
#: How many of each kind go into one request. MLflow takes 1,000 in all, in at most 1 MB.
KINDS = {"params": 50, "tags": 50, "metrics": 900}


class Outbox:
    """Any thread may use it."""

    def __init__(self, servers: Servers, warn: Callable[[str], None]) -> None:
        self._servers, self._warn = servers, warn
        #: By run and kind.
        self._held: dict[str, dict[str, list[Fields]]] = {}
        self.count = 0
        self._lock, self._sending = threading.Lock(), threading.Lock()

    def make_room(self) -> None:
        """If it is full, this waits for a server. Raises MlflowError if none answers."""
        if self.count >= MAX_HELD:
            self.flush()

    def add(self, run: str, batch: Fields) -> None:
        with self._lock:
            for kind, items in self._held.setdefault(run, {kind: [] for kind in KINDS}).items():
                items += batch.get(kind, ())
                self.count += len(batch.get(kind, ()))

    def keep_sending(self) -> None:
        while True:
            time.sleep(INTERVAL_S)
            with suppress(MlflowError):  # What it holds stays for the next round.
                self.flush()

    def flush(self) -> None:
        """Sends all that was added before. Raises MlflowError if no server answers."""
        with self._sending:
            with self._lock:
                batches = {
                    run: max(math.ceil(len(held[kind]) / most) for kind, most in KINDS.items())
                    for run, held in self._held.items()
                }
            for run, count in batches.items():
                for _ in range(count):
                    self._send_next(run)

    def _send_next(self, run: str) -> None:
        with self._lock:
            if (held := self._held.get(run)) is None:
                return
            batch = {kind: held[kind][:most] for kind, most in KINDS.items()}
        self._send(run, batch)
        with self._lock:
            for kind, items in batch.items():
                del held[kind][: len(items)]
                self.count -= len(items)
            if not any(held.values()):
                del self._held[run]

    def _send(self, run: str, batch: dict[str, list[Fields]]) -> None:
        # MLflow refuses a batch that has the same param twice.
        params = list({each["key"]: each for each in batch.get("params", ())}.values())
        try:
            self._servers.ask(
                "POST", "/api/2.0/mlflow/runs/log-batch", {**batch, "params": params, "run_id": run}
            )
        except MlflowError as error:
            if error.status == UNAVAILABLE:
                raise
            by_name: dict[tuple[str, str], list[Fields]] = {}
            for kind, items in batch.items():
                for each in items:
                    by_name.setdefault((kind, each["key"]), []).append(each)
            for (kind, name), items in by_name.items():
                if len(by_name) > 1:  # One bad name must not cost the others.
                    self._send(run, {kind: items})
                else:
                    self._warn(f"the experiment lacks {name!r}, which MLflow refused: {error}")
