"""The effect of readers on the WAL: queries of the API are interrupted, other readers are reported
in the log.
"""

from __future__ import annotations

import asyncio
import logging
import threading
from contextlib import closing
from pathlib import Path
from unittest import mock

import pytest

from grampus.domain.workflow import Shell, Task, Workflow
from grampus.errors import Overloaded
from grampus.ledger import ledger as ledger_module
from grampus.ledger.ledger import Ledger
from grampus.ledger.runs.commands import ApplyWorkflow, SubmitRun, encode_command, pack_definition
from grampus.ledger.runs.queries import reader_pool as reader_pool_module
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.storage.sqlite import Database

ENDLESS = "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT count(*) FROM c"


def fill(ledger: Ledger, index: int, runs: int) -> int:
    """Submits runs in batches of a hundred, with a checkpoint after each thousand, as the writer
    does. Returns the largest size of the WAL after a checkpoint, in bytes."""
    largest = 0
    for start in range(0, runs, 100):
        index += 1
        batch = [
            SubmitRun(1, f"run{n:09d}", "w", 1, b"{}", "r", 0, 0) for n in range(start, start + 100)
        ]
        ledger.apply(index, 1, [encode_command(command) for command in batch])
        if start % 1_000 == 900:
            ledger.checkpoint()
            largest = max(largest, ledger.database.wal_size())
    return largest


def a_ledger(folder: Path) -> Ledger:
    ledger = Ledger(folder / "ledger.db")
    content = Workflow("w", (Task("a", Shell("true")),)).content()
    ledger.apply(1, 1, [encode_command(ApplyWorkflow(1, "w", pack_definition(content)))])
    return ledger


def test_a_read_that_does_not_end_is_ended(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reader_pool_module, "QUERY_TIMEOUT", 0.2)
    ledger = a_ledger(tmp_path)

    async def scenario() -> None:
        reads = RunReaders(tmp_path / "ledger.db")
        try:
            with pytest.raises(Overloaded, match="takes too long"):
                await reads.query(lambda queries: queries._db.value(ENDLESS))
            # The connection can still be used.
            assert [view.name for view in await reads.query(RunQueries.workflows, 10, "")] == ["w"]
        finally:
            reads.close()

    asyncio.run(scenario())
    ledger.close()


def test_readers_without_a_pause_do_not_keep_the_wal_from_beginning_anew(tmp_path: Path) -> None:
    ledger = a_ledger(tmp_path)
    over = threading.Event()

    def read() -> None:
        queries = RunQueries(db := Database.open(tmp_path / "ledger.db", readonly=True), graphs)
        while not over.is_set():
            with db.transaction():
                queries.runs(5)
                over.wait(0.05)  # The read stays open, as that of a slow query does.
        db.close()

    graphs = ledger_module.GraphCache()
    readers = [threading.Thread(target=read) for _ in range(3)]
    for reader in readers:
        reader.start()
    try:
        largest = fill(ledger, 1, 8_000)
    finally:
        over.set()
        for reader in readers:
            reader.join()
    print(f"WAL at most {largest >> 10} KiB")
    assert largest < 32 * 2**20
    ledger.close()


def test_a_stranger_who_reads_for_ever_is_told_of_once_and_the_wal_recovers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(ledger_module, "WAL_ALARM_BYTES", 2**20)
    ledger = a_ledger(tmp_path)
    stranger = Database.open(tmp_path / "ledger.db", readonly=True)
    with stranger.transaction():
        stranger.value("SELECT count(*) FROM run")
        with caplog.at_level(logging.ERROR):
            grown = fill(ledger, 1, 4_000)
    assert grown > 2**20
    assert [r.message.startswith("ALARM: the WAL of the ledger grows") for r in caplog.records] == [
        True
    ]
    assert ledger.checkpoint() is not None
    assert fill(ledger, 41, 1_000) <= grown
    stranger.close()
    ledger.close()


def test_a_starting_node_reads_the_history_while_the_log_uses_the_connection(tmp_path) -> None:
    for is_new in (True, False):
        with closing(Ledger(tmp_path / "ledger.db")) as ledger:
            if is_new:
                ledger.begin_history(b"members", "h1")
            with mock.patch.object(ledger, "_db", None):
                assert (ledger.history, ledger.earlier_histories) == ("h1", 0)
