"""Connects a driver on a worker to the history that the servers keep."""

from __future__ import annotations

import os
import shutil
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, NoReturn, TypeVar

import msgspec
from msgspec.structs import replace

from grampus.domain.flow.calls import (
    MAX_TEXT,
    REPLAY_EXIT,
    WAIT_S,
    CallOutcome,
    Exchange,
    HistoryPage,
    Patience,
)
from grampus.domain.flow.elements import PARAM_INPUT
from grampus.domain.flow.parking import SUSPENDED, SUSPENDS, patience_of
from grampus.domain.workflow import Python
from grampus.errors import (
    GrampusError,
    NotAdmitted,
    UsageError,
)
from grampus.http_client.attempt_client import AttemptClient, attempt_addresses, is_outage
from grampus.ids import content_hash
from grampus.sdk.changes.dynamic_checks import DynamicChecks
from grampus.sdk.context import Context
from grampus.sdk.dynamic.execution import execute
from grampus.sdk.dynamic.replay import ADVICE, Diverged, Halt
from grampus.tasks.dynamic.arguments import OwnFolders
from grampus.tasks.dynamic.effects import EFFECTS
from grampus.tasks.dynamic.resuming import RESUMING
from grampus.tasks.reports.run_warnings import warn
from grampus.tasks.results.output import report_failure
from grampus.tasks.spec import Input, Spec, load_inputs
from grampus.tasks.values.equal_paths import KNOWN_PATHS, KnownPaths

T = TypeVar("T")

#: The run gets a warning once its function has uploaded this much.
_MANY_BYTES = 100_000_000
_BINARY = {"Content-Type": "application/octet-stream"}


def drive(function: Callable[..., Any], spec: Spec) -> Any:
    """Runs the attempt of a driver, and returns the function's result."""
    assert isinstance(spec.task.action, Python)
    if not spec.task.action.args.get(SUSPENDS):
        EFFECTS.record("an earlier release published this version. Deploy it again for new runs")
    EFFECTS.watch_fields(Context, "attempt", "fencing_token")
    if spec.attempt > 1:
        print(
            "grampus: replaying the workflow function; finished calls don't run again",
            file=sys.stderr,
        )
    # The recorded arguments of earlier releases have a separate path for each copy of a file.
    KNOWN_PATHS.set(KnownPaths() if spec.task.action.args.get(SUSPENDS) else None)
    passed = load_inputs(replace(spec, scratch=os.path.join(spec.scratch, "arguments")))
    params = spec.params | {name.removesuffix(PARAM_INPUT): x for name, x in passed.items()}
    checks = DynamicChecks(function, Path(spec.bundle or "/"), spec.later_uses, warn)
    EFFECTS.on_dataset = checks.refuse
    names = spec.task.action.args["tasks"]
    return execute(function, params, names, ClusterHistory(spec), warn, checks)


class ClusterHistory:
    def __init__(self, spec: Spec) -> None:
        self._spec, self._pid = spec, os.getpid()
        self.folders = OwnFolders(spec.bundle or "", spec.scratch, source=spec.source)
        self.runs_batches = True
        if not attempt_addresses():
            _exit("the workflow function has no server to connect to yet", REPLAY_EXIT)
        self._transport = AttemptClient()
        self._stored: set[str] = set()
        self._stored_bytes = 0
        #: In seconds: the current wait, all waits, and all downloads.
        self._waited = self._waited_in_all = self._downloading = 0.0

    def exchange(self, request: Exchange) -> HistoryPage:
        if request.waits:
            if request.known_outcomes == RESUMING.until:
                RESUMING.end()
            request = replace(request, patience=self._patience())
        began = time.monotonic()
        page = self._request(request)
        if page.suspends:
            _suspend()
        took = time.monotonic() - began
        self._waited = 0 if page.outcomes else self._waited + took
        self._waited_in_all += took
        if RESUMING.until is not None:  # Its request for the rest shows that it has caught up.
            return replace(page, outcomes=page.outcomes[: RESUMING.until - request.known_outcomes])
        return page

    def _patience(self) -> Patience:
        if effect := EFFECTS.first():
            return Patience(keeps=effect[:MAX_TEXT])
        cost = time.process_time() + self._downloading
        return patience_of(self._spec.attempt, self._waited, self._waited_in_all, cost)

    def _request(self, request: Exchange) -> HistoryPage:
        send = partial(
            self._transport.request, "POST", "/api/v1/calls",
            content=msgspec.msgpack.encode(request), headers=_BINARY, work=WAIT_S,
        )  # fmt: skip
        return msgspec.msgpack.decode(self._send_or_exit(send).content, type=HistoryPage)

    def store(self, data: bytes) -> str:
        hash = content_hash(data)
        if hash not in self._stored:
            path = f"/api/v1/calls/arguments/{hash}"
            put = partial(self._transport.request, "PUT", path, is_write=False)
            self._send_or_exit(partial(put, content=data, headers=_BINARY))
            self._stored.add(hash)
            if self._stored_bytes <= _MANY_BYTES < self._stored_bytes + len(data):
                warn(
                    "has sent over 100 MB of arguments. Pass the future from submit() instead, so"
                    " that the data goes straight from one task to the next"
                )
            self._stored_bytes += len(data)
        return hash

    def load(self, outcome: CallOutcome) -> Any:
        value = outcome.value
        assert value is not None
        if value.data is not None:
            return self._decode(outcome, Input(value.encoding, data=value.data))
        os.makedirs(self._spec.scratch, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=self._spec.scratch) as folder:
            file, path = Path(folder, "value"), f"/api/v1/calls/{outcome.number}/value"
            began = time.monotonic()
            self._send_or_exit(partial(self._transport.download, path, file))
            self._downloading += time.monotonic() - began
            return self._decode(outcome, Input(value.encoding, path=str(file)))

    def _decode(self, outcome: CallOutcome, stored: Input) -> Any:
        # The files of a result must get the same relative names in every replay.
        scratch = os.path.join(self._spec.scratch, outcome.name)
        if os.path.exists(scratch):
            shutil.rmtree(scratch)
        return load_inputs(replace(self._spec, scratch=scratch, inputs={"": stored}))[""]

    def on_halt(self, halt: Halt) -> NoReturn:
        text = f"{halt}. The function was stopped without running its `finally` blocks"
        if isinstance(halt, Diverged):
            text += f". {ADVICE}"
        if os.getpid() != self._pid:
            raise UsageError(str(halt))  # A process pool would wait forever for a child that exits.
        _exit(text, 1)

    def _send_or_exit(self, send: Callable[[], T]) -> T:
        """Sends a request. The function never sees an error of the cluster."""
        try:
            return send()
        except NotAdmitted as error:
            _exit(f"the servers no longer accept this attempt: {error}", REPLAY_EXIT)
        except GrampusError as error:
            if is_outage(error):
                _exit(f"the workflow function can't reach a server: {error}", REPLAY_EXIT)
            self.on_halt(Halt(str(error)))


def _suspend() -> NoReturn:
    """Ends the process without running `finally`, `__exit__` or `atexit`, and prints nothing."""
    RESUMING.end()
    with suppress(OSError, ValueError):
        report_failure("suspended", "", (SUSPENDED,))
    os._exit(REPLAY_EXIT)


def _exit(reason: str, code: int) -> NoReturn:
    """Ends the process at once, so that neither `except` nor `finally` acts on a false state."""
    RESUMING.end()
    with suppress(OSError, ValueError):
        report_failure(reason, f"{reason}\n", ())
    os._exit(code)
