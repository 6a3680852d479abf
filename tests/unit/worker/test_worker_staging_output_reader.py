"""Tests which results are read on the event loop, and that no unmasked file outlives its attempt.

A blob must not be made on the event loop: it waits for the disk, and has to be uploaded before it
is reported."""

from __future__ import annotations

import asyncio
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from grampus.clock import SystemClock
from grampus.domain.cluster.copying import StillCopying
from grampus.domain.run import INLINE_LIMIT
from grampus.errors import NoQuorum, NotFound
from grampus.storage.blob_store import LocalBlobStore
from grampus.tasks.results.output import mark_returned, write_error, write_value
from grampus.worker.core.inputs import ResultRead
from grampus.worker.output.logs import AttemptLogs
from grampus.worker.output.masked_results import MaskedResults, clean_output
from grampus.worker.output.results import Results
from grampus.worker.output.secret_masking.finished_files import raw_stem
from grampus.worker.process.output.files import DEFAULT_CAP, SMALL_OUTPUT, SlotFiles
from grampus.worker.process.shim import make_ended
from grampus.worker.process.warden_messages import Ended
from grampus.worker.staging import output_reader
from grampus.worker.staging.attempt_tracking import AttemptTracking
from grampus.worker.staging.output_reader import OutputReader
from grampus.worker.staging.staged_attempt import StagedAttempt

STEM = "run/task.1"
VALUE = "correct horse battery"
SIZES = [10, 2_700, 2_800, SMALL_OUTPUT - 2, INLINE_LIMIT - 50, INLINE_LIMIT + 1, 40_000, 70_000]


def make_reader(folder: Path) -> OutputReader:
    attempts = folder / "attempts"
    logs = AttemptLogs(attempts)
    results = Results(attempts, logs, LocalBlobStore(folder / "blobs"))
    transfer: Any = None
    tracking = AttemptTracking(folder)
    return OutputReader(results, MaskedResults(attempts, logs, results), transfer, tracking)


def read_now(folder: Path, kind: str, size: int, has_secrets: bool) -> ResultRead | None:
    """Reads an output whose value has this many bytes, as the warden would leave it."""
    attempts = folder / "attempts"
    path = attempts / f"{raw_stem(STEM) if has_secrets else STEM}.output"
    path.parent.mkdir(parents=True)
    if kind == "python":
        write_value(str(path), "json", b"1" * size)
    else:
        path.write_bytes(b"a=" + (b"x" if kind == "letters" else b"\x1b") * size)
    data = path.read_bytes()
    small = data if len(data) <= SMALL_OUTPUT else None
    reader = make_reader(folder)
    staged = StagedAttempt(1, None, STEM, shell=kind != "python")
    if has_secrets:
        reader.mask(staged, {"secrets.s": VALUE})
    return reader.read_now(staged, Ended(1, 0, "exit", 0, "", 0, 0, True, small))


@pytest.mark.parametrize("has_secrets", [False, True])
@pytest.mark.parametrize("kind", ["python", "letters", "control characters"])
def test_no_blob_is_made_on_the_event_loop(tmp_path: Path, kind: str, has_secrets: bool) -> None:
    reads = [read_now(tmp_path / str(size), kind, size, has_secrets) for size in SIZES]
    assert [path for path in tmp_path.glob("*/blobs/**/*") if path.is_file()] == []
    assert reads[0] is not None, "a short output needs no thread"
    assert all(read.output is not None for read in reads if read is not None)


@pytest.mark.parametrize("size", [0, 100_000])
@pytest.mark.parametrize("place", ["stdout", "stderr", "output", None])
def test_no_file_has_a_value_after_an_unread_attempt_is_released(
    tmp_path: Path, place: str | None, size: int
) -> None:
    attempts = tmp_path / "attempts"
    reader, staged = make_reader(tmp_path), StagedAttempt(1, None, STEM, shell=True)
    reader.mask(staged, {"secrets.s": VALUE})
    files = SlotFiles(str(attempts), 0, 1 << 20).for_secrets()
    files.prepare(None, raw_stem(STEM))
    Path(files.stdout).write_text("harmless\n")
    if place is not None:
        Path(getattr(files, place)).write_text("x" * size + VALUE)
    kept = files.collect(raw_stem(STEM), clean_output(STEM, staged.masks))
    files.discard_output()
    staged.is_clean = make_ended(1, SystemClock(), None, "end", 0, kept).is_all_clean
    assert staged.is_clean == (place is None)

    async def release() -> None:
        reader.release(staged)

    asyncio.run(release())  # This waits for the thread that masks.
    left = [path for path in attempts.rglob("*") if path.is_file()]
    assert [path for path in left if VALUE in path.read_text()] == []
    assert (attempts / f"{STEM}.out").stat().st_size


@pytest.mark.parametrize(("cause", "exit"), [("exit", 1), ("timeout", -15), ("end", 0)])
@pytest.mark.parametrize(
    "written", [f"id=7\ntoken={VALUE}\nhalf a li", f'{{"id": "7", "token": "{VALUE}"}}']
)
def test_a_partial_output_has_no_secret_and_is_no_result(tmp_path, cause, exit, written):
    reader, staged = make_reader(tmp_path), StagedAttempt(1, None, STEM, shell=True)
    reader.mask(staged, {"secrets.s": VALUE})
    read = reader.read_now(staged, Ended(1, 0, cause, exit, "", 0, 0, True, written.encode()))
    assert (read.output, read.partial.data) == (None, b'{"id":"7"}')


@pytest.mark.parametrize(
    ("fields", "sizes", "expected"),
    [
        ({}, (DEFAULT_CAP, DEFAULT_CAP), False),
        ({}, (DEFAULT_CAP + 1, 0), True),
        ({}, (0, DEFAULT_CAP + 1), True),
        ({"metrics": 1}, (0, 0), True),
        ({"keeps_files": True}, (0, 0), True),
        ({"has_written": True}, (0, 0), True),
        ({"miss": object()}, (0, 0), True),
    ],
)
def test_what_has_to_be_read_besides_the_result(tmp_path, fields, sizes, expected):
    staged = StagedAttempt(1, None, STEM, True, **fields)
    ended = Ended(1, 0, "exit", 0, "", *sizes, False)
    assert make_reader(tmp_path).has_left_more(staged, ended) == expected


@pytest.mark.parametrize(("port", "streams"), [(0, ["stderr"]), (8000, [])])
def test_a_task_is_warned_about_a_cut_log_but_an_endpoint_is_not(tmp_path, port, streams):
    staged = StagedAttempt(1, None, STEM, True, port=port)
    ended = Ended(1, 0, "exit", 0, "", DEFAULT_CAP, DEFAULT_CAP + 1, False)
    read = asyncio.run(make_reader(tmp_path).read(staged, ended))
    assert [text.partition(" to ")[2].partition(",")[0] for text in read.warnings] == streams


WRITERS = {
    "result": lambda path: write_value(path, "json", b"1"),
    "mark": mark_returned,
    "error": lambda path: (mark_returned(path), write_error(path, "no", ())),
    "lines": lambda path: Path(path).write_text("a=1"),
}


@pytest.mark.parametrize("has_secrets", [False, True])
@pytest.mark.parametrize(
    ("written", "cause", "exit", "is_fork", "expected"),
    [
        ("result", "exit", 0, True, []),
        ("result", "exit", -6, False, ["had returned (ended by SIGABRT)"]),
        ("result", "exit", -11, True, ["had returned", "warm start (ended by SIGSEGV)"]),
        ("result", "exit", 120, True, ["had returned (exit code 120)"]),
        ("result", "timeout", -15, False, ["had returned (it timed out)"]),
        ("result", "timeout", 0, False, []),
        ("result", "end", -15, False, []),
        ("mark", "memory", -9, True, ["had returned (it ran out of memory)"]),
        ("error", "exit", 1, True, []),
        ("lines", "exit", -6, False, []),
        ("lines", "exit", -6, True, ["warm start"]),
    ],
)
def test_warns_of_failures_that_a_retry_would_hide(
    tmp_path, written, cause, exit, is_fork, expected, has_secrets
):
    path = tmp_path / "attempts" / f"{raw_stem(STEM) if has_secrets else STEM}.output"
    path.parent.mkdir(parents=True)
    WRITERS[written](str(path))
    reader, staged = make_reader(tmp_path), StagedAttempt(1, None, STEM, shell=False)
    if has_secrets:
        reader.mask(staged, {"secrets.s": VALUE})
    ended = Ended(1, 0, cause, exit, "", 0, 0, True, is_fork=is_fork)
    warnings = asyncio.run(reader.read(staged, ended)).warnings
    assert all(part in text for part, text in zip(expected, warnings, strict=True))


def test_the_core_learns_how_long_an_upload_has_been_failing(monkeypatch) -> None:
    failures = []
    errors = [StillCopying("this is no failure"), *[NoQuorum("no room")] * 3]

    async def upload(hash, is_column):
        if errors:
            raise errors.pop(0)

    monkeypatch.setattr(output_reader, "retry_delays", lambda: iter([0.011] * 4))
    transfer = SimpleNamespace(upload=upload, moves=int, blobs=SimpleNamespace(size=lambda hash: 1))
    reader = OutputReader(None, None, transfer, None, on_upload_failed=failures.append)
    assert asyncio.run(reader._upload(StagedAttempt(7, None, STEM, False), "hash"))
    assert [(each.n, each.error) for each in failures] == [(7, "no room")] * 3
    assert failures[0].failing_ms == 0
    assert failures[2].failing_ms >= 20


class Servers:
    """The servers as a worker sees them. They change after the first upload."""

    def __init__(self, blobs: LocalBlobStore, change) -> None:
        self.blobs, self._change = blobs, change
        self.on_leader, self.on_followers, self.asked, self.moved = {}, {}, [], 0

    def moves(self):
        return self.moved

    async def upload(self, hash, is_column=False):
        self.on_leader[hash] = self.on_followers[hash] = self.blobs.path(hash).read_bytes()
        change, self._change = self._change, lambda servers, hash: None
        change(self, hash)

    async def is_stored(self, hash):
        self.asked.append(hash)
        if len(self.asked) == 1:
            raise NoQuorum("there is an election")
        return hash in self.on_leader

    async def fetch(self, hash):
        if self.blobs.size(hash) < 0:
            if hash not in self.on_followers:
                raise NotFound(hash)
            self.blobs.put(self.on_followers[hash])


@pytest.mark.parametrize(
    ("moves", "gone_from", "is_kept"),
    [
        (0, "", True),
        (1, "", True),
        (1, "leader followers", True),
        (1, "leader worker", True),
        (1, "leader followers worker", False),
    ],
)
def test_no_report_names_a_blob_that_has_left_with_the_servers(
    tmp_path, monkeypatch, moves, gone_from, is_kept
) -> None:
    def change(servers, hash):
        servers.moved = moves
        for place, copies in (("leader", servers.on_leader), ("followers", servers.on_followers)):
            if place in gone_from:
                copies.clear()
        if "worker" in gone_from:
            servers.blobs.path(hash).unlink()

    monkeypatch.setattr(output_reader, "retry_delays", lambda: iter([0] * 4))
    path = tmp_path / "attempts" / f"{STEM}.output"
    path.parent.mkdir(parents=True)
    write_value(str(path), "json", b'"%s"' % (b"x" * 100_000))
    reader = make_reader(tmp_path)
    servers = reader._transfer = Servers(LocalBlobStore(tmp_path / "blobs"), change)
    staged, waits = StagedAttempt(1, None, STEM, shell=False), []
    reader._set_waiting = lambda n, what: waits.append(what)
    read = asyncio.run(reader.read(staged, Ended(1, 0, "exit", 0, "", 0, 0, True)))
    if is_kept:
        assert (read.broken, list(servers.on_leader)) == (False, [read.output.blob])
    else:
        assert (read.broken, read.output, read.partial) == (True, None, None)
        assert "have left the cluster" in read.error
    assert bool(servers.asked) == bool(moves) == ("there is an election" in waits[0])
