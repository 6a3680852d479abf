"""What the ledger does when somebody changes the key of another session's lock."""

import pytest

from grampus.cluster.locks import place_key
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.keys import holders
from grampus.ledger.keys.commands import (
    BeginSession,
    BeginWithKey,
    Delete,
    DeleteOp,
    EndSession,
    Origin,
    Put,
    PutOp,
    Txn,
)
from grampus.ledger.keys.values import SessionRevoked
from tests.unit.cluster.test_cluster_rules import Book

QUEUE = b"/locks/job/"
CHANGES = {
    "delete": lambda key, by: Delete(9, key, origin=by),
    "prefix": lambda key, by: Delete(9, b"/", b"0", by),
    "txn": lambda key, by: Txn(9, (), (DeleteOp(key),), (), by),
    "twice": lambda key, by: Txn(9, (), (DeleteOp(key), DeleteOp(b"/", b"0")), (), by),
    "put": lambda key, by: Put(9, key, b"x", by, by is not None),
    "txn put": lambda key, by: Txn(9, (), (PutOp(key, b"x"),), (), by),
}


class Line(Book):
    """A lock with a holder and a waiter."""

    def __init__(self, version=15):
        super().__init__()
        self.ask(RaiseVersion(1, version))
        self.waiter, self.holder = self.begin("w"), self.begin("h")
        self.key = place_key("job", self.holder)
        self.token = self.join(self.holder, 2).revision
        self.join(self.waiter, 3)

    def join(self, session, at):
        return self.ask(Put(at, place_key("job", session), b"", Origin(session), True))[0]

    def first(self):
        lock = holders.read_lock(self.queries, QUEUE)
        return lock and (lock.holder.session.id, lock.since)

    def revoked(self):
        stored = [each.id for each in self.queries.sessions()[1] if each.revoked]
        assert stored == [each.session for each in self.facts if isinstance(each, SessionRevoked)]
        return stored


@pytest.mark.parametrize("has_session", [False, True])
@pytest.mark.parametrize("change", CHANGES)
def test_a_broken_lock_stays_with_its_holder_until_the_session_ends(change, has_session):
    line = Line()
    by = Origin(line.waiter) if has_session else None
    if "put" not in change:
        line.put(line.key.decode() + ".broken", "planted")
    for _ in range(2):
        key = holders.read_lock(line.queries, QUEUE).holder.key
        line.ask(CHANGES[change](key, by))
        assert line.revoked() == [line.holder]
        assert line.first() == (line.holder, 2)
        assert holders.read_lock(line.queries, QUEUE).holder.created == line.token
    stored = line.queries.get(line.key)[1]
    assert stored.value == b"x" if "put" in change else stored is None
    assert line.join(line.holder, 10).code == "no-session"
    line.join(line.waiter, 11)
    db = line.ledger.database
    assert db.query("SELECT keys FROM cluster_session") == [(1,), (1,)]
    line.ask(EndSession(12, line.holder, "silent"))
    assert line.first() == (line.waiter, 12)
    line.ask(EndSession(13, line.waiter, "closed"))
    assert (line.keys(), db.value("SELECT bytes FROM keyspace")) == ([], 0)
    assert db.query("SELECT * FROM lock_holder") == []
    revisions = [each.revision for each in line.facts if hasattr(each, "revision")]
    assert revisions == sorted(set(revisions))


@pytest.mark.parametrize("change", CHANGES)
def test_a_session_may_change_its_own_key(change):
    line = Line()
    line.ask(EndSession(4, line.waiter, "closed"), CHANGES[change](line.key, Origin(line.holder)))
    assert line.revoked() == []
    assert line.first() == ((line.holder, 2) if "put" in change else None)


def test_other_keys_cost_nobody_their_session():
    line = Line()
    others = [b"/members/a/b", b"/locks/own/recipe", b"/locks/flat"]
    line.ask(*(Put(5, key, b"", Origin(line.holder), True) for key in others))
    assert [each.name for each in holders.list_locks(line.queries, "", 9, bool)] == ["job", "own"]
    line.ask(*(Delete(6, key) for key in [*others, place_key("job", line.waiter)]))
    assert (line.revoked(), line.keys()) == ([], [line.key.decode()])


def test_the_session_of_a_node_cannot_be_ended_through_a_lock():
    line = Line()
    line.ask(Put(5, b"/workers/g/w", b"{}", Origin(line.holder), True), Delete(6, line.key))
    assert line.revoked() == []


def test_the_session_of_a_user_expires_with_its_lock():
    line = Line()
    line.ledger.database.execute("UPDATE cluster_session SET user = 'anna'")
    line.ask(EndSession(7, line.holder, "silent"))
    assert line.first() == (line.waiter, 7)


def test_the_first_key_of_a_new_session_breaks_a_lock_like_any_put():
    line = Line()
    line.ask(BeginWithKey(BeginSession(9, "new", "new", 9000), line.key, b"x"))
    assert line.first() == (line.holder, 2)
    assert line.revoked() == [line.holder]
