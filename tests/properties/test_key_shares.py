"""The ledger's shares of keys and sessions follow a plain model, and so do the teams of keys."""

from __future__ import annotations

from typing import Any, NamedTuple

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from grampus.domain.access.key_teams import is_of_team, name_of_key, team_names_below, teams_of
from grampus.domain.access.roles import Grant, Role, covers
from grampus.ledger.access.commands import AddPerson
from grampus.ledger.actor import As
from grampus.ledger.commands import RaiseVersion, Refusal
from grampus.ledger.keys import apply_sessions, keyspace, limits
from grampus.ledger.keys.commands import (
    BeginSession,
    DeleteOp,
    EndSession,
    Origin,
    Put,
    PutOp,
    Txn,
    encode_command,
)
from grampus.ledger.ledger import Ledger
from grampus.ledger.versions import newest
from tests.support.examples import examples

ALL_BYTES, LOCK_BYTES, USERS_BYTES = 4_000, 3_500, 3_000
ALL_SESSIONS, USERS_SESSIONS, TTL_SESSIONS = 9, 8, 6
KEYS = [b"/a/1", b"/a/2", b"/a/3", b"/b", b"/c", b"/members/m/1", b"/workers/g/w"]

#: "" is the node's token.
who = st.sampled_from(["anna", "bob", ""])
put = st.builds(
    PutOp, st.sampled_from(KEYS), st.sampled_from([0, 200, 700, 1300]).map(bytes), st.booleans()
)
delete = st.builds(DeleteOp, st.sampled_from(KEYS)) | st.just(DeleteOp(b"/a/", b"/a0"))
txn = st.lists(put | delete, min_size=1, max_size=3)
step = st.tuples(who, put | txn | st.sampled_from(["session", "ttl:", "node/", "end", "users"]))


class Entry(NamedTuple):
    account: str
    size: int
    session: int


class Model:
    def __init__(self) -> None:
        self.keys: dict[bytes, Entry] = {}
        self.sessions: dict[int, str] = {}
        self.has_users = False

    def write(self, who: str, ops: list[PutOp | DeleteOp], session: int) -> bool:
        after, charged = dict(self.keys), set()
        for op in ops:
            if isinstance(op, DeleteOp):
                after = {key: each for key, each in after.items() if not deletes(op, key)}
                continue
            is_lock = op.ephemeral and op.key.startswith(b"/members/")
            account = f"locks:{who}" if is_lock else who
            after[op.key] = Entry(account, len(op.key + op.value) + 100, session * op.ephemeral)
            if self.has_users and not op.key.startswith(b"/workers/"):
                charged.add((account, LOCK_BYTES if is_lock else USERS_BYTES))
        total = size(after)
        holds_more_than_is_free = any(
            size(after, account) > max(size(self.keys, account), limit - total)
            for account, limit in charged
        )
        if total > size(self.keys) and (total > ALL_BYTES or holds_more_than_is_free):
            return False
        self.keys = after
        return True

    def may_begin(self, account: str, is_ttl: bool) -> bool:
        total, held = len(self.sessions) + 1, [*self.sessions.values()].count(account) + 1
        if total > (TTL_SESSIONS if is_ttl else ALL_SESSIONS):
            return False
        free = (TTL_SESSIONS if is_ttl else USERS_SESSIONS) - total
        return account == "node" or not self.has_users or held <= free


def deletes(op: DeleteOp, key: bytes) -> bool:
    return op.start <= key < op.end if op.end else key == op.start


def size(keys: dict[bytes, Entry], account: str | None = None) -> int:
    return sum(each.size for each in keys.values() if account in (None, each.account))


def is_valid(ops: list[PutOp | DeleteOp]) -> bool:
    keys = [op.key for op in ops if isinstance(op, PutOp)]
    deleted = [key for key in keys for op in ops if isinstance(op, DeleteOp) and deletes(op, key)]
    return len(set(keys)) == len(keys) and not deleted


def plan(model: Model, number: int, who: str, what: Any) -> tuple[Any, bool]:
    """Returns the command of a step, or None, and whether the model accepts it."""
    session = min(model.sessions, default=0)
    if what == "users":
        was_new, model.has_users = not model.has_users, True
        return (AddPerson(1, "anna") if was_new else None), True
    if what == "end":
        model.sessions.pop(session, None)
        model.keys = {k: v for k, v in model.keys.items() if not session or v.session != session}
        return (EndSession(1, session, "expired") if session else None), True
    if isinstance(what, str):
        account = "node" if what == "node/" and not who else who
        command = BeginSession(1, f"{what}{number}", account or "token", 10_000)
        return command, model.may_begin(account, what == "ttl:")
    ops = [what] if isinstance(what, PutOp) else what
    if not is_valid(ops) or (not session and any(getattr(op, "ephemeral", 0) for op in ops)):
        return None, True
    origin = Origin(session) if session else None
    if isinstance(what, PutOp):
        command = Put(1, what.key, what.value, origin, what.ephemeral)
    else:
        command = Txn(1, (), tuple(ops), (), origin)
    return command, model.write(who, ops, session)


@settings(max_examples=examples(60), deadline=None)
@given(st.booleans(), st.lists(step, min_size=20, max_size=50))
def test_shares_follow_the_model(has_users: bool, steps: list[tuple[str, Any]]) -> None:
    ledger, model, log = Ledger(None), Model(), [encode_command(RaiseVersion(1, newest()))]
    ledger.apply(1, 1, log)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(keyspace, "MAX_KEYSPACE_BYTES", ALL_BYTES)
        patch.setattr(limits, "MAX_LOCK_BYTES", LOCK_BYTES)
        patch.setattr(limits, "MAX_USERS_BYTES", USERS_BYTES)
        patch.setattr(limits, "MAX_USERS_SESSIONS", USERS_SESSIONS)
        patch.setattr(apply_sessions, "MAX_SESSIONS", ALL_SESSIONS)
        for module in (limits, apply_sessions):
            patch.setattr(module, "MAX_SESSIONS_WITH_LIFETIMES", TTL_SESSIONS)
        answers = [newest()]
        for number, (who, what) in enumerate([("", "users")] * has_users + steps):
            who = who if model.has_users and what not in ("users", "end") else ""
            command, is_accepted = plan(model, number, who, what)
            if command is None:
                continue
            data = encode_command(command)
            log.append(
                encode_command(As(1, who, who, "", -1, "", "op", "keys", data)) if who else data
            )
            answers += ledger.apply(len(log), 1, log[-1:])[0]
            assert isinstance(answers[-1], Refusal) is not is_accepted, (who, what, answers[-1])
            if is_accepted and isinstance(command, BeginSession):
                model.sessions[answers[-1]] = command.name.removesuffix("token")
        in_one_entry = Ledger(None)
        assert in_one_entry.apply(1, 1, log)[0] == answers
    accounts = {each.account for each in model.keys.values()} - {""}
    for each in (ledger, in_one_entry):
        shares = dict(each.database.query("SELECT account, bytes FROM key_share"))
        assert shares == {account: size(model.keys, account) for account in accounts}
        each.close()


name = st.text("ab_", min_size=1, max_size=3)
key = st.tuples(
    st.sampled_from(["", "/", "//", "/locks/", "/members/"]), name, st.sampled_from(["", "/a"])
)


@settings(max_examples=examples(200))
@given(st.lists(name | name.map("{}*".format) | st.just("*")), key)
def test_no_prefix_hides_the_team_of_a_key(patterns: list[str], parts: tuple[str, ...]) -> None:
    teams = teams_of(Grant(Role.AUTHOR, each) for each in patterns)
    key, name = "".join(parts).encode(), parts[1]

    def has_name(pattern: str) -> bool:
        return covers(pattern, name) or pattern == f"{name}_*"

    is_covered = any(has_name(each) for each in patterns if each != "*")
    assert name_of_key(key).text == name
    assert is_of_team(teams, name) is is_covered
    for end in range(len(key) + 1):
        assert any(map(has_name, team_names_below(teams, key[:end]))) is is_covered
