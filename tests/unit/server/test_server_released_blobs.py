"""The blobs of whatever was deleted leave the disk of a server."""

from __future__ import annotations

import asyncio
import os
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from grampus.domain.run import AttemptState, Value
from grampus.domain.workflow import Shell, Task
from grampus.ledger.commands import encode_command
from grampus.ledger.datasets.commands import DeleteDataset
from grampus.ledger.ledger import Ledger
from grampus.ledger.notes.commands import ANY, ChangeNotes, NoteEdit, SaveNote
from grampus.ledger.outputs.queries import next_release
from grampus.ledger.runs.commands import (
    CancelRun,
    DeleteRun,
    DeleteWorkflow,
    PauseRun,
)
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.server.api_backend.snapshots import Snapshots
from grampus.server.maintenance.released_blobs import KEEP_MS, SETTLE_MS, ReleasedBlobs
from grampus.storage.blob_store import LocalBlobStore
from tests.support.worlds.datasets_site import Site, writer
from tests.support.worlds.runs_book import Book, released_blobs

MIB = 1 << 20


class Server:
    """A ledger and its blobs in virtual time. Each blob stands for a file of 200 MiB."""

    def __init__(self, folder):
        self.ledger = Ledger(folder / "ledger.db")
        self.blobs = LocalBlobStore(folder / "blobs")
        self.reads = RunReaders(folder / "ledger.db")
        self.time, self.index, self.revision = 10**12, 0, 0

    def now(self):
        return self.time

    def do(self, command):
        self.index += 1
        return self.ledger.apply(self.index, 1, [encode_command(command)])[0][0]

    def upload(self, data):
        hash = self.blobs.put(data)
        os.utime(self.blobs.path(hash), (self.time / 1000,) * 2)
        return hash

    def rewrite(self, data):
        edit = NoteEdit("checkpoint", "save", self.revision, self.upload(data), 200 * MIB, False)
        ((outcome, self.revision, *_),) = self.do(
            ChangeNotes(self.time, (edit,), "ann", False, 9 << 30)
        )
        assert outcome == "done"
        return edit.hash

    def cleaning(self, world=None, barrier=lambda: asyncio.sleep(0), file_clock=None):
        """With `world`, it reads that ledger."""

        async def ask(query, *arguments):
            return query(world.queries if isinstance(world, Book) else world.queries(), *arguments)

        reads = self.reads if world is None else SimpleNamespace(query_with_retries=ask)
        return ReleasedBlobs(self.blobs, reads, barrier, self, AsyncMock(), file_clock or self)

    def clean(self, cleaning=None, is_short=False):
        """Runs two rounds, the second of them now. Returns the blobs that are left."""
        cleaning = cleaning or self.cleaning()
        for step in (-SETTLE_MS, SETTLE_MS):
            self.time += step
            if is_short:
                cleaning.hurry()
            asyncio.run(cleaning.run_once())
        return {hash for hash, _ in self.blobs.hashes()}


@pytest.fixture
def server(tmp_path):
    made = Server(tmp_path)
    yield made
    made.reads.close()
    made.ledger.close()


def test_a_checkpoint_that_is_rewritten_for_hours_fills_no_server(server):
    typed = server.upload(b"typed")
    _, server.revision = server.do(SaveNote(server.time, "checkpoint", typed, 5, ANY, "", "ann"))
    written, counts = [], []
    for minute in range(180):
        server.time += 60_000
        if minute % 3 == 0:  # A working copy sends 200 MiB at most every 202 seconds.
            written.append(server.rewrite(b"%d" % minute))
        counts.append(len(server.clean()))
    # The version of the person, three of the program, and one of the last two minutes.
    assert max(counts) == 1 + 3 + 1
    server.time += KEEP_MS
    assert server.clean() == {typed, *written[-3:]}


def test_a_released_blob_stays_while_something_needs_it(server):
    saved_again, uploaded_again, unneeded, *_ = (server.rewrite(b"%d" % n) for n in range(6))
    server.do(SaveNote(server.time, "kept", saved_again, 1, ANY, "", "ann"))
    server.time += KEEP_MS + 1000
    server.upload(b"1")
    server.blobs.backups = 1
    assert unneeded in server.clean()
    server.blobs.backups = 0
    assert server.clean() & {saved_again, uploaded_again, unneeded} == {saved_again, uploaded_again}


def test_a_server_that_is_behind_catches_up_before_it_removes_a_blob(server):
    saved_again, *_ = (server.rewrite(b"%d" % n) for n in range(4))
    server.time += KEEP_MS + 1000

    async def catch_up():
        server.do(SaveNote(server.time, "kept", saved_again, 1, ANY, "", "ann"))

    server.clean(server.cleaning(barrier=catch_up))
    assert server.blobs.size(saved_again) == 1


@pytest.mark.parametrize("state", [None, AttemptState.LOST, AttemptState.FAILED])
def test_a_slow_commit_keeps_a_released_pack_that_it_has_uploaded_again(server, state):
    site = Site()
    site.publish("load", writer())
    site.put("again unneeded")
    server.time = site.now - 2 * KEEP_MS
    server.upload(b"unneeded")
    site.do(DeleteDataset(site.now, "shop"))
    site.submit("a", "load")
    server.time = site.now + 1
    again = server.upload(b"again")
    if state is not None:
        site.do(PauseRun(site.now, "a", "ann"))
        site.end("a", state=state)  # The success of a lost attempt can still count.
    server.time += 2 * KEEP_MS
    kept = server.clean(server.cleaning(site))
    assert kept == (set() if state == AttemptState.FAILED else {again})


@pytest.mark.parametrize(("is_writing", "ages"), [(False, [59]), (True, [59, 71])])
def test_a_full_disk_keeps_only_the_parts_that_a_commit_may_need(server, is_writing, ages):
    site, age_of = Site(), {}
    site.publish("load", writer(dataset="other"))
    site.put("59 71 79")
    if is_writing:
        site.submit("a", "load")
    now = site.now + 70_000
    for age in (59, 71, 79):
        server.time = now - age * 1000
        age_of[server.upload(b"%d" % age)] = age
    site.do(DeleteDataset(now - SETTLE_MS, "shop"))
    server.time = now
    kept = server.clean(server.cleaning(site), is_short=True)
    assert sorted(map(age_of.get, kept)) == ages


def date_releases(book, now):
    while command := next_release(book.queries, now):
        book.do(command)


def delete_a_result(server, book):
    """Returns the blob of a run that is deleted 20 seconds after its upload."""
    server.time = 1_000_000
    hash = server.upload(b"result")
    book.submit("old", request="old")
    book.start("old")
    book.end(1, output=Value("pickle", None, hash, 20_000))
    server.time += 20_000
    book.do(DeleteRun(server.time, "old"))
    date_releases(book, server.time)
    return hash


@pytest.mark.parametrize("ahead", [0, 3_600_000, -900_000])
def test_deleting_a_run_frees_its_space_within_minutes_whatever_the_clock_says(server, ahead):
    hash = delete_a_result(server, book := Book(Task("a", Shell("x"))))
    os.utime(server.blobs.path(hash), ((1_000_000 + ahead) / 1000,) * 2)
    machine = SimpleNamespace(now=lambda: server.time + ahead)
    server.time += KEEP_MS - 1
    assert server.clean(server.cleaning(book, file_clock=machine)) == {hash}
    server.time += 1
    assert server.clean(server.cleaning(book, file_clock=machine)) == set()


@pytest.mark.parametrize("reason", ["uploaded again", "in use", "silent", "lost", "outage"])
def test_a_deleted_result_stays_while_a_reference_may_be_on_its_way(server, reason):
    hash = delete_a_result(server, book := Book(Task("a", Shell("x"))))
    cleaning = server.cleaning(book)
    book.submit("new")
    book.start("new", at=server.time - 30_000)
    server.time += 10_000
    asyncio.run(cleaning.run_once())
    if reason == "uploaded again":
        server.upload(b"result")
    elif reason == "in use":
        cleaning.in_use = lambda: {hash}
    elif reason == "silent":
        book.queries.database.execute("UPDATE session SET silent = 1")
    elif reason == "lost":
        book.end(2, AttemptState.LOST)
    server.time += 10 * KEEP_MS
    if reason == "outage":
        asyncio.run(cleaning.run_once())
        assert server.blobs.size(hash) >= 0
    else:
        assert server.clean(cleaning, is_short=True) == {hash}
    cleaning.in_use = set
    book.queries.database.execute("UPDATE session SET silent = NULL")
    book.do(CancelRun(server.time, "new", "ann"))
    server.time += 2 * SETTLE_MS
    assert server.clean(cleaning) == ({hash} if reason == "uploaded again" else set())


@pytest.mark.parametrize(
    ("table", "row"),
    [
        ("outcome (run, task, attempt, hash)", "'r', 0, 1, 'x'"),
        ("large_param", "'r', 'p', 'w', 'x', 1"),
        ("blob_ref", "'x', 'r/name'"),
        ("run_note", "'r', 0, 1, 'x', 1, ''"),
        ("model_blob", "'x', 'm', 1"),
        ("workflow_version", "'w', 9, 'x', 0, 1, x''"),
    ],
)
def test_each_reference_that_goes_is_listed_for_an_hour(table, row):
    book = Book(Task("a", Shell("x")))
    book.queries.database.execute(f"INSERT INTO {table} VALUES ({row})")
    book.queries.database.execute(f"DELETE FROM {table.split()[0]}")
    date_releases(book, 5)
    assert released_blobs(book.queries, 5) == ["x"]
    date_releases(book, 3_600_006)
    assert book.queries.database.query("SELECT * FROM note_released") == []


def test_the_code_of_a_deleted_workflow_is_released_again_with_its_last_run():
    site, bundle = Site(), "b" * 64
    site.publish("w", Task("a", Shell("x")), bundle=bundle)
    site.submit("r", "w")
    site.end("r")
    for at, command in enumerate((DeleteWorkflow(1, "w"), DeleteRun(2, "r")), 1):
        site.do(command)
        site.do(next_release(site.queries(), at))
        assert site.ledger.database.query("SELECT * FROM note_released") == [(bundle, at)]
    assert site.queries().referenced_blobs([bundle]) == []


def test_a_snapshot_keeps_its_blobs_from_the_copy_of_the_ledger_on(server, tmp_path):
    def copy_and_delete(path):
        server.ledger.snapshot(path)
        for number in range(4):
            server.rewrite(b"%d" % number)
        server.time += KEEP_MS + 1
        server.clean()

    async def take():
        snapshots = Snapshots(tmp_path / "copies", copy_and_delete, server.blobs)
        _, pieces, contents = await snapshots.create(with_objects=True)
        async for _ in pieces:
            pass
        return contents

    old = server.rewrite(b"old")
    assert old in asyncio.run(take()).blobs
    assert old not in server.clean()
