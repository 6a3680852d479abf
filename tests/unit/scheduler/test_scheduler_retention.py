"""Tests which runs and blobs the retention removes, and above all which it keeps."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
from msgspec.structs import replace

from grampus.domain.access.people import DAY_MS, ApiToken, TokenKind
from grampus.domain.model import ModelOrigin
from grampus.domain.workflow import Shell, Task, Workflow
from grampus.ledger import versions
from grampus.ledger.access import audit
from grampus.ledger.access.commands import AddPerson, CreateApiToken, RevokeApiToken
from grampus.ledger.actor import NO_STAMP, As
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.ledger import Ledger
from grampus.ledger.notes.commands import ANY, DeleteNote, SaveNote
from grampus.ledger.runs.commands import (
    ApplyWorkflow,
    CancelRun,
    Command,
    DeleteWorkflow,
    SubmitRun,
    encode_command,
    pack_definition,
)
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.scheduler import retention
from grampus.scheduler.retention import MIN_BLOB_AGE_S, Retention
from grampus.scheduler.trusted_clock import TrustedClock
from grampus.storage.blob_store import LocalBlobStore
from tests.unit.ledger.test_ledger_models import add_command

NOW = 100 * MIN_BLOB_AGE_S * 1000
KEEP = 3 * MIN_BLOB_AGE_S * 1000


class Clock:
    def now(self) -> int:
        return NOW

    def ticks(self) -> int:
        return NOW

    def synchronised(self) -> bool:
        return False


class Site:
    """A ledger, its blobs, and a retention over both."""

    def __init__(self, folder: Path) -> None:
        self.ledger = Ledger(folder / "ledger.db")
        self.blobs = LocalBlobStore(folder / "blobs")
        self._path = folder / "ledger.db"
        self._index = 0
        self.settled = 0

    async def propose(self, *commands: Command) -> list[object]:
        self._index += 1
        return self.ledger.apply(self._index, 1, [encode_command(c) for c in commands])[0]

    async def read_barrier(self) -> None:
        self.settled += 1

    def do(self, *commands: Command) -> list[Any]:
        return asyncio.run(self.propose(*commands))

    def old_blob(self, data: bytes) -> str:
        hash = self.blobs.put(data)
        os.utime(self.blobs.path(hash), (1, 1))
        return hash

    def apply(self, name: str, bundle: str) -> int:
        task = Task("a", Shell("true"))
        content = Workflow(name, (task,), bundle=bundle).content()
        ((version, _),) = self.do(ApplyWorkflow(1, name, pack_definition(content)))
        return int(version)

    def run(self, run: str, name: str, version: int, ended: int, at: int = 1) -> None:
        submit = SubmitRun(at, run, name, version, b"{}", "request", 0, 0)
        self.do(submit, CancelRun(ended, run, "a test"))

    def size_of(self, run: str) -> int:
        """Returns the number of its events and task runs."""
        tables = ("event", "task_run")
        count = "SELECT count(*) FROM {} WHERE run = ?"
        return sum(self.ledger.database.value(count.format(table), (run,)) for table in tables)

    def look(self, rules: bool = True) -> int:
        async def once() -> int:
            reads = RunReaders(self._path)
            try:
                clock = TrustedClock(Clock())
                clean = Retention(
                    self,
                    reads,
                    self.blobs,
                    clock,
                    KEEP,
                    lambda: rules,  # type: ignore[arg-type]
                )
                return await clean.run_once()
            finally:
                reads.close()

        return asyncio.run(once())


@pytest.fixture
def site(tmp_path: Path) -> Site:
    return Site(tmp_path)


def test_a_bundle_stays_as_long_as_a_version_of_its_workflow_can_run(site: Site) -> None:
    first, second = site.old_blob(b"one"), site.old_blob(b"two")
    site.apply("w", first)
    site.apply("w", second)
    site.look()
    assert site.blobs.size(first) == site.blobs.size(second) == 3


def test_a_bundle_of_a_deleted_workflow_stays_while_it_has_runs(site: Site) -> None:
    bundle = site.old_blob(b"one")
    version = site.apply("w", bundle)
    site.run("aaaaaaaaaaaa", "w", version, ended=NOW - KEEP + 1)
    site.do(DeleteWorkflow(2, "w"))
    assert site.look() == 0
    assert site.blobs.size(bundle) == 3


def test_a_bundle_without_a_reference_is_removed(site: Site) -> None:
    bundle = site.old_blob(b"one")
    version = site.apply("w", bundle)
    site.run("aaaaaaaaaaaa", "w", version, ended=NOW - KEEP - 1)
    site.do(DeleteWorkflow(2, "w"))
    assert site.look() == 1
    assert site.blobs.size(bundle) == -1


@pytest.mark.parametrize("renew", ["put", "append", "renew"])
def test_a_blob_that_is_about_to_be_referenced_stays(site: Site, renew: str) -> None:
    """The command that references it may be under way during the check."""
    hash = site.old_blob(b"one")
    match renew:
        case "put":
            site.blobs.put(b"one")
        case "append":
            site.blobs.append(hash, 0, b"one", last=True)
        case "renew":
            assert site.blobs.renew(hash) == 3
    site.blobs.remove(hash, before=2)
    assert site.blobs.size(hash) == 3
    site.blobs.remove(hash, before=2**40)
    assert site.blobs.size(hash) == site.blobs.renew(hash) == -1


def test_a_follower_deletes_no_run_and_removes_its_blobs_later(
    site: Site,
) -> None:
    bundle = site.old_blob(b"one")
    version = site.apply("w", bundle)
    site.run("aaaaaaaaaaaa", "w", version, ended=NOW - KEEP - 1)
    unnamed, younger = site.old_blob(b"two"), site.old_blob(b"three")
    day_and_a_half = NOW / 1000 - 1.5 * MIN_BLOB_AGE_S
    os.utime(site.blobs.path(younger), (day_and_a_half, day_and_a_half))
    assert site.look(rules=False) == 0
    assert site.settled == 1
    sizes = [site.blobs.size(hash) for hash in (bundle, unnamed, younger)]
    assert sizes == [3, -1, 5]
    assert site.look() == 1
    assert site.blobs.size(younger) == -1


def test_runs_dated_by_a_clock_that_was_behind_are_not_old(tmp_path: Path) -> None:
    site = Site(tmp_path)
    version = site.apply("w", site.old_blob(b"w"))
    site.run("aaaaaaaaaaaa", "w", version, NOW - 2 * KEEP)
    site.run("bbbbbbbbbbbb", "w", version, NOW - 10, at=NOW - 100)
    site.run("cccccccccccc", "w", version, 5, at=2)  # In 1970.
    site.run("dddddddddddd", "w", version, NOW - 5, at=NOW - 50)
    assert site.look() == 1
    known = site.ledger.database.query("SELECT id FROM run ORDER BY seq")
    assert [run[0] for (run,) in known] == ["b", "c", "d"]


def test_large_runs_are_deleted_by_several_small_commands(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Because all other commands wait for a deletion."""
    monkeypatch.setattr(retention, "MAX_RUNS_PER_COMMAND", 4)
    version = site.apply("w", site.old_blob(b"w"))
    for number in range(7):
        site.run("abcdefg"[number] * 12, "w", version, NOW - KEEP - 100 + number)
    size = site.size_of("a" * 12)
    monkeypatch.setattr(retention, "MAX_ROWS_PER_COMMAND", 2 * size)
    asked: list[tuple[int, int]] = []
    propose = site.propose

    async def watched(*commands: Command) -> list[object]:
        answers = await propose(*commands)
        asked.extend((c.limit, len(a)) for c, a in zip(commands, answers, strict=True))  # type: ignore[attr-defined, arg-type]
        return answers

    monkeypatch.setattr(site, "propose", watched)
    assert site.look() == 7
    assert asked == [(2, 2), (2, 2), (2, 2), (1, 1)]
    # A run that exceeds the limit by itself is deleted alone.
    monkeypatch.setattr(retention, "MAX_ROWS_PER_COMMAND", size - 1)
    monkeypatch.setattr(site, "propose", propose)
    for number in range(3):
        site.run("hij"[number] * 12, "w", version, NOW - KEEP - 100 + number)
    asked.clear()
    monkeypatch.setattr(site, "propose", watched)
    assert site.look() == 3
    assert asked == [(1, 1), (1, 1), (1, 1)]


def test_a_note_that_nobody_saves_keeps_its_bytes(site: Site) -> None:
    old, new, unsaved = (site.old_blob(text) for text in (b"old", b"new", b"unsaved"))
    for hash in (old, new):
        site.do(SaveNote(1, "a/n.ipynb", hash, 3, ANY, "", "ann"))  # type: ignore[arg-type]
    site.look()
    assert [site.blobs.size(hash) for hash in (old, new, unsaved)] == [3, 3, -1]
    kept = retention.KEEP_DELETED_NOTES_MS
    site.do(DeleteNote(NOW - kept, "a", ANY, True, "ann"))  # type: ignore[arg-type]
    site.look()
    assert site.blobs.size(new) == 3
    site.do(SaveNote(1, "b", old, 3, ANY, "", "ann"))  # type: ignore[arg-type]
    site.do(DeleteNote(NOW - kept - 1, "b", ANY, True, "ann"))  # type: ignore[arg-type]
    site.look()
    assert site.blobs.size(old) == 3  # The other note still has it.


def test_the_leader_forgets_old_audit_rows_and_tokens_that_ended_long_ago(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(audit, "MAX_FORGOTTEN", 2)
    site.do(RaiseVersion(0, versions.newest()), AddPerson(1, "anna"))
    for id, days in (("valid", 1), ("expired", -29), ("old", -31), ("revoked", 1)):
        token = ApiToken(id, "anna", TokenKind.TOKEN, b"h", 1, NOW + days * DAY_MS, label=id)
        site.do(CreateApiToken(1, token))
    site.do(RevokeApiToken(NOW - 31 * DAY_MS, "revoked"))
    for days in (399, 401, 402, 403):
        site.do(As(NOW - days * DAY_MS, "anna", "", "", NO_STAMP, "", "x", str(days), b""))

    def kept() -> list[str]:
        sql = "SELECT id FROM api_token UNION SELECT target FROM audit ORDER BY 1"
        return [each for (each,) in site.ledger.database.query(sql)]

    site.look(rules=False)
    assert len(kept()) == 8
    site.look()
    assert kept() == ["399", "expired", "valid"]


@pytest.mark.parametrize("is_trusted", [True, False])
def test_nothing_is_deleted_while_the_clock_is_in_doubt(monkeypatch, is_trusted) -> None:
    monkeypatch.setattr(retention, "INTERVAL_S", 0)
    clock = Mock(is_trusted=Mock(side_effect=[is_trusted, asyncio.CancelledError]))
    rounds = Retention(Mock(), Mock(), Mock(), clock, KEEP)
    rounds.run_once = AsyncMock(side_effect=[0, asyncio.CancelledError])
    with pytest.raises(asyncio.CancelledError):
        asyncio.run(rounds.run())
    assert rounds.run_once.await_count == is_trusted


def test_a_run_is_deleted_only_after_the_lineage_of_its_models_is_recorded(site: Site) -> None:
    run = "aaaaaaaaaaaa"
    site.do(RaiseVersion(0, versions.newest()))  # type: ignore[arg-type]
    site.run(run, "w", site.apply("w", site.old_blob(b"one")), ended=2)
    site.do(replace(add_command("m", "one"), origin=ModelOrigin(run, "w", "a", 1)))
    assert site.look() == 1
    assert site.ledger.database.query("SELECT model, run FROM lineage_run") == [("m", run)]
