"""The blobs of old versions that programs have saved leave the disk of a server."""

from __future__ import annotations

import asyncio
import os
from types import SimpleNamespace

import pytest

from grampus.domain.run import AttemptState
from grampus.ledger.commands import encode_command
from grampus.ledger.datasets.commands import DeleteDataset
from grampus.ledger.ledger import Ledger
from grampus.ledger.notes.commands import ANY, ChangeNotes, NoteEdit, SaveNote
from grampus.ledger.runs.commands import PauseRun
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.server.maintenance.released_blobs import INTERVAL_S, KEEP_MS, ReleasedBlobs
from grampus.storage.blob_store import LocalBlobStore
from tests.support.worlds.datasets_site import Site, writer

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

    def clean(self):
        cleaning = ReleasedBlobs(self.blobs, self.reads, lambda: asyncio.sleep(0), self)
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
        server.time += round(INTERVAL_S * 1000)
        if minute % 3 == 0:  # A working copy sends 200 MiB at most every 202 seconds.
            written.append(server.rewrite(b"%d" % minute))
        counts.append(len(server.clean()))
    # The version of the person, three of the program, and those of the last ten minutes.
    assert max(counts) == 1 + 3 + 4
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

    asyncio.run(ReleasedBlobs(server.blobs, server.reads, catch_up, server).run_once())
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

    async def ask(query, *arguments):
        return query(site.queries(), *arguments)

    reads = SimpleNamespace(query_with_retries=ask)
    asyncio.run(ReleasedBlobs(server.blobs, reads, lambda: asyncio.sleep(0), server).run_once())
    kept = [hash for hash, _ in server.blobs.hashes()]
    assert kept == ([] if state == AttemptState.FAILED else [again])


@pytest.mark.parametrize(
    ("is_writing", "is_single_node", "ages"),
    [(False, False, [59]), (True, True, [59, 71]), (True, False, [59, 71, 129])],
)
def test_a_full_disk_keeps_only_the_parts_that_a_commit_may_need(
    server, is_writing, is_single_node, ages
):
    site, age_of = Site(), {}
    site.publish("load", writer(dataset="other"))
    site.put("59 71 129 131")
    if is_writing:
        site.submit("a", "load")
    now = site.now + 70_000
    for age in (59, 71, 129, 131):
        server.time = now - age * 1000
        age_of[server.upload(b"%d" % age)] = age
    site.do(DeleteDataset(now, "shop"))
    server.time = now

    async def ask(query, *arguments):
        return query(site.queries(), *arguments)

    reads = SimpleNamespace(query_with_retries=ask)
    cleaning = ReleasedBlobs(
        server.blobs, reads, lambda: asyncio.sleep(0), server, is_single_node=is_single_node
    )
    cleaning.hurry()
    asyncio.run(cleaning.run_once())
    server.time += 60_000  # The next round is an ordinary one.
    asyncio.run(cleaning.run_once())
    assert sorted(age_of[hash] for hash, _ in server.blobs.hashes()) == ages
