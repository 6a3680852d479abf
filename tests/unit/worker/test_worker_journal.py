"""The file of the worker's journal, complete, incomplete and damaged."""

from __future__ import annotations

import os
from pathlib import Path

import msgspec
import pytest

from grampus.domain.run import AttemptState, Value
from grampus.protocol import Report
from grampus.storage.sqlite import StorageFailed
from grampus.worker.core.journal_state import (
    EndpointRecord,
    EndRequested,
    Entry,
    Forgotten,
    HealthChanged,
    JournalState,
    Launched,
    NumbersClosed,
    SessionEntry,
)
from grampus.worker.journal import MAX_GROWTH_BYTES, Journal
from tests.support.simulators.node.invariants.worker_core import are_equal

STORY: list[Entry] = [
    SessionEntry(7, "w", "n1", "default"),
    Launched(1, 1, "r", "a", 1, True, None),
    Launched(2, 2, "r", "b", 1, False, "f" * 64),
    EndRequested(2, "cancelled"),
    Report(7, 1, AttemptState.SUCCEEDED, 5, 0, output=Value("json", b"12", None, 2)),
    Report(7, 3, AttemptState.CANCELLED, 5),
    NumbersClosed(9, [2, 8]),
    Forgotten([3]),
]


def told(entries: list[Entry]) -> JournalState:
    memory = JournalState()
    memory.add(entries)
    return memory


def test_the_next_process_reads_the_written_entries(tmp_path: Path) -> None:
    path = tmp_path / "journal.db"
    journal = Journal.open(path)
    assert journal.state.session is None
    for entry in STORY:
        journal.write([entry])
    journal.close()
    found = Journal.open(path).state
    assert are_equal(found, told(STORY))
    assert (found.name, found.group) == ("n1", "default")
    assert (list(found.launched), found.end_reasons, list(found.outbox)) == (
        [2],
        {2: "cancelled"},
        [1],
    )
    assert found.seen.intervals() == [(0, 8)]
    assert path.stat().st_mode & 0o777 == 0o600
    assert are_equal(told(found.entries()), found)


def test_a_new_session_voids_all_earlier_entries() -> None:
    memory = told([*STORY, SessionEntry(8, "x", "n1", "etl")])
    assert (memory.session, memory.instance, memory.group) == (8, "x", "etl")
    assert not memory.launched
    assert not memory.outbox
    assert memory.seen.intervals() == []


def test_records_before_a_torn_one_count_and_new_ones_can_be_written(
    tmp_path: Path,
) -> None:
    path = tmp_path / "journal.db"
    journal = Journal.open(path)
    ends = [0]
    for entry in STORY:
        journal.write([entry])
        ends.append(path.stat().st_size)
    journal.close()
    whole = path.read_bytes()
    for size in range(len(whole) + 1):
        path.write_bytes(whole[:size])
        count = sum(end <= size for end in ends) - 1
        torn = Journal.open(path)
        assert are_equal(torn.state, told(STORY[:count]))
        torn.write([SessionEntry(9, "y", "n1", "default")])
        torn.close()
        again = Journal.open(path)
        assert again.state.session == 9
        again.close()


def test_damaged_records_and_those_of_another_version_do_not_count(tmp_path: Path) -> None:
    path = tmp_path / "journal.db"
    journal = Journal.open(path)
    journal.write(STORY[:2])
    end = path.stat().st_size
    journal.write(STORY[2:])
    journal.close()
    data = bytearray(path.read_bytes())
    data[end + 9] ^= 1
    path.write_bytes(data)
    assert are_equal(Journal.open(path).state, told(STORY[:2]))
    strange = Journal.open(path)
    strange.write([("later", 1)])  # type: ignore[list-item]
    strange.close()
    assert Journal.open(path).state.session is None
    path.write_bytes(bytes(1 << 16))
    assert Journal.open(path).state.session is None


def test_the_file_is_rewritten_when_it_has_grown(tmp_path: Path) -> None:
    path = tmp_path / "journal.db"
    journal = Journal.open(path)
    memory = JournalState()
    output = Value("json", b"x" * 16_000, None, 16_000)
    largest = n = 0
    for session in range(1, 4):
        # Each session has a process of its own.
        journal.close()
        journal = Journal.open(path)
        entries: list[Entry] = [SessionEntry(session, "w", "n1", "default")]
        for n in range(1, 200):
            entries.append(Launched(n, 1, "r", "a", n, True, None))
            entries.append(Report(session, n, AttemptState.SUCCEEDED, 5, output=output))
            entries.append(Forgotten([n]))
            journal.write(entries)
            memory.add(entries)
            entries = []
            if journal.needs_rewrite:
                journal.rewrite(memory)
                assert path.stat().st_size < 1_000
            largest = max(largest, path.stat().st_size)
    journal.close()
    assert MAX_GROWTH_BYTES - 20_000 < largest <= MAX_GROWTH_BYTES
    assert are_equal(Journal.open(path).state, memory)
    assert memory.seen.intervals() == [(1, n + 1)]
    assert os.listdir(tmp_path) == ["journal.db"]


def test_a_full_disk_raises_an_error_and_an_incomplete_record_does_not_count(
    tmp_path: Path,
) -> None:
    full = Path("/dev/full")
    if not full.exists():
        pytest.skip("no /dev/full here")
    path = tmp_path / "journal.db"
    journal = Journal.open(path)
    journal.write(STORY[:1])
    journal._fd, fd = os.open(full, os.O_RDWR), journal._fd
    with pytest.raises(StorageFailed, match="No space left"):
        journal.write(STORY[1:])
    os.close(journal._fd)
    journal._fd = fd
    journal.write(STORY[1:2])
    journal.close()
    assert are_equal(Journal.open(path).state, told(STORY[:2]))
    with pytest.raises(StorageFailed, match="Is a directory"):
        Journal.open(tmp_path)


def test_reads_a_launch_of_a_release_without_endpoints() -> None:
    old = ["launched", 2, 1, "r", "b", 1, False, None]
    assert msgspec.convert(old, type=Entry) == Launched(2, 1, "r", "b", 1, False, None)


def test_the_next_process_knows_the_health_of_an_endpoint() -> None:
    endpoint = EndpointRecord("/health", 5_000, None, 60_000, "secret", 20_001)
    change = HealthChanged(1, 3, False, "status 500", True)
    launched = Launched(1, 0, "r", "main", 1, True, None, endpoint)
    entries: list[Entry] = [STORY[0], launched, change, EndRequested(1, "silent", True)]
    memory = told(told(entries).entries())
    assert (memory.launched, memory.health, memory.failed) == ({1: launched}, {1: change}, {1})
    memory.add([Forgotten([1])])
    assert (memory.launched, memory.health, memory.failed) == ({}, {}, set())


def test_short_writes_are_continued(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    pwrite = os.pwrite
    monkeypatch.setattr(
        os, "pwrite", lambda fd, data, at: pwrite(fd, data[: len(data) // 2 + 1], at)
    )
    journal = Journal.open(tmp_path / "journal.db")
    journal.write(STORY)
    journal.close()
    assert are_equal(Journal.open(tmp_path / "journal.db").state, told(STORY))
