"""The ledger's rules for the copies of a client's write."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from grampus.ledger import versions
from grampus.ledger.commands import RaiseVersion, Refusal, encode_command
from grampus.ledger.keys.commands import EndSession, Put, Written
from grampus.ledger.ledger import Ledger
from grampus.ledger.writes import gate
from grampus.ledger.writes.commands import LATE, SUPERSEDED, Once, stamp_writes

PUT = encode_command(Put(1, b"/a", b"1"))


@pytest.fixture
def ledger() -> Iterator[Ledger]:
    ledger = Ledger(None)
    apply(ledger, encode_command(RaiseVersion(1, versions.newest())))
    yield ledger
    ledger.close()


def apply(ledger: Ledger, *commands: bytes) -> list[object]:
    return ledger.apply(ledger.applied_index + 1, 1, commands)[0]


def once(at=0, until=100, copy=1, receipt=1, step=b"", command=PUT) -> bytes:
    return encode_command(Once(at, until, until, b"id", copy, receipt, step, command))


def test_the_time_of_the_leader_decides_whether_a_write_is_late(ledger):
    assert apply(ledger, *stamp_writes(lambda: 101, [once(), PUT])) == [LATE, Written(1)]
    assert apply(ledger, *stamp_writes(lambda: 100, [once()])) == [Written(2)]


def test_a_later_copy_continues_where_an_earlier_one_has_stopped(ledger):
    first, second = {"copy": 1, "receipt": 1}, {"copy": 2, "receipt": 2}
    assert apply(
        ledger,
        once(**first, step=b"a"),
        once(**second, step=b"a"),
        once(**first, step=b"b"),
        once(**second, step=b"b"),
        once(copy=2, receipt=3, step=b"c"),
    ) == [Written(1), Written(1), SUPERSEDED, Written(2), SUPERSEDED]


def test_a_refusal_is_not_kept_for_a_later_copy(ledger):
    (refusal,) = apply(ledger, once(step=b"a", command=encode_command(EndSession(1, 7, ""))))
    assert isinstance(refusal, Refusal)
    assert apply(ledger, once(copy=2, receipt=2, step=b"a")) == [Written(1)]


def test_writes_are_forgotten_after_their_time_and_beyond_the_limit(ledger, monkeypatch):
    def kept() -> list[int]:
        found = ledger.database.query("SELECT until FROM client_write ORDER BY until")
        assert found == ledger.database.query("SELECT until FROM client_write_step ORDER BY until")
        return [until for (until,) in found]

    monkeypatch.setattr(gate, "MAX_ROWS", 2)
    untils = 100, 50_000, 9_000, 70_000
    apply(ledger, *(once(at=at, until=each, step=b"a") for at, each in enumerate(untils)))
    apply(ledger, once(at=10_000, until=20_000, step=b"a"))
    assert kept() == [9_000, 20_000, 70_000]


def test_a_full_table_still_refuses_the_overtaken_copy_of_a_recent_write(ledger, monkeypatch):
    monkeypatch.setattr(gate, "MAX_ROWS", 8)
    apply(ledger, *(once(at=at, until=600_000 + at) for at in range(10)))
    recent = {"at": 900, "until": 600_900}
    apply(ledger, once(**recent, copy=2, receipt=2))
    assert apply(ledger, once(**recent | {"at": 2_000})) == [SUPERSEDED]
