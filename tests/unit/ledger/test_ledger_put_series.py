"""A series of changes of keys leaves the ledger as the same commands do one by one."""

import random

import msgspec
import pytest

from grampus.domain.access.people import ApiToken, TokenKind
from grampus.domain.access.roles import Grant, Role
from grampus.ledger import versions
from grampus.ledger.access import audit
from grampus.ledger.access.commands import AddPerson, CreateApiToken, GrantRole, RevokeApiToken
from grampus.ledger.access.key_series import KeySeries
from grampus.ledger.actor import As
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.keys.commands import (
    BeginSession,
    BeginWithKey,
    Compare,
    Delete,
    EndSession,
    Origin,
    Put,
    PutOp,
    Txn,
)
from grampus.ledger.ledger import Ledger
from tests.support.examples import examples

encode = msgspec.msgpack.encode
USERS = ("anna", "bob")


def draw_change(draw, at):
    origin = Origin(draw.randrange(1, 30)) if draw.random() < 0.15 else None
    key, begin = b"k%d" % draw.randrange(3), BeginSession(at, f"i{draw.randrange(9)}", "s", 9000)
    others = [
        Txn(at, (Compare(key, "version", "=", 0),), (PutOp(key, b"new"),), (), origin),
        Delete(at, key, b"", origin),
        begin,
        BeginWithKey(begin, key, b"first"),
        EndSession(at, draw.randrange(1, 30), "closed"),
    ]
    return draw.choice([Put(at, key, b"v", origin, origin is not None)] * 5 + others)


def entries_of(seed):
    draw, at, user, stamps = random.Random(seed), 1, "anna", dict.fromkeys(USERS, 0)
    yield [encode(RaiseVersion(1, versions.newest()))]
    for name in USERS:
        token = ApiToken(
            id=name, person=name, hash=b"h", kind=TokenKind.TOKEN, label=name, created=1,
            expires=10**15,
        )  # fmt: skip
        yield [encode(AddPerson(1, name, ())), encode(CreateApiToken(1, token))]
    yield [
        encode(As(1, "anna", "anna", "", -1, "", "o", "", encode(BeginSession(1, "i", "s", 9000))))
    ]
    for number in range(30):
        entry = []
        for _ in range(draw.randrange(1, 20)):
            at = max(1, at + draw.choice([0, 5, 5, 5, -3, audit.HOUR_MS // 3]))
            user = user if draw.random() < 0.85 else draw.choice(USERS)
            if draw.random() < 0.01:
                entry.append(
                    GrantRole(at, user, Grant(draw.choice([Role.AUTHOR, Role.VIEWER]), "*"))
                )
            elif number > 25 and draw.random() < 0.05:
                entry.append(RevokeApiToken(at, user))
            put = encode(draw_change(draw, at))
            put = put[:-3] if draw.random() < 0.03 else put
            entry.append(As(at, user, user, user, stamps[user], "", "putKey", "keys", put))
        stamps |= yield [encode(each) for each in entry]


def replay(seed):
    ledger, entries, answers, stamps = Ledger(None), entries_of(seed), [], None
    try:
        while True:
            entry = entries.send(stamps)
            answers.append(ledger.apply(ledger.applied_index + 1, 1, entry))
            stamps = dict(ledger.database.query("SELECT name, stamp FROM person"))
    except StopIteration:
        outcomes = {each for (each,) in ledger.database.query("SELECT outcome FROM audit")}
        return answers, outcomes, ledger.checksum()
    finally:
        ledger.close()


@pytest.mark.parametrize("seed", range(examples(8)))
def test_answers_events_and_rows_are_the_same(monkeypatch, seed):
    monkeypatch.setattr(audit, "MAX_ROWS", 10 if seed % 2 else 10_000)
    counts, write_row = [], audit.write_row
    monkeypatch.setattr(
        audit, "write_row", lambda *a, **k: counts.append(k.get("count", 1)) or write_row(*a, **k)
    )
    in_series = replay(seed)
    assert max(counts) > 2
    assert in_series[1] >= {"ok", "no-session"}
    monkeypatch.setattr(KeySeries, "begin", lambda *_: None)
    assert replay(seed) == in_series
