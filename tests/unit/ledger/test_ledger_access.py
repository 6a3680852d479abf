"""Users, grants, tokens, `As` and the audit log in the ledger."""

from __future__ import annotations

import msgspec
import pytest

from grampus.api.identity.targets import target_of
from grampus.domain.access.people import DAY_MS, MAX_TOKENS_PER_USER, ApiToken, TokenKind
from grampus.domain.access.roles import ADMIN, Grant, Role
from grampus.ledger.access import audit, rows
from grampus.ledger.access.commands import (
    AddPerson,
    CreateApiToken,
    DisablePerson,
    ForgetAccess,
    GrantRole,
    RenewNodeToken,
    RevokeApiToken,
    RevokeRole,
)
from grampus.ledger.access.queries import (
    AuditFilter,
    has_forgettable,
    list_audit,
    read_table,
)
from grampus.ledger.actor import As
from grampus.ledger.approvals.commands import AnswerTask
from grampus.ledger.keys.commands import Put, Written
from grampus.ledger.runs.commands import CancelRun, DeleteRun, SubmitRun
from tests.support.worlds.runs_book import Book, refused

ETL = Grant(Role.AUTHOR, "etl_*")


def token(id, person="anna", kind=TokenKind.TOKEN, created=1, expires=DAY_MS):
    return CreateApiToken(created, ApiToken(id, person, kind, b"h", created, expires, label=id))


class Team(Book):
    def __init__(self):
        super().__init__()
        assert not self.table.has_users
        assert self.do(AddPerson(1, "anna", (ETL,)), token("t1")) == ["added", "created"]

    @property
    def table(self):
        return read_table(self.queries)

    def as_anna(self, command, target="w", at=5, operation="op"):
        data = msgspec.msgpack.encode(command) if command else b""
        stamp = self.table.people["anna"].stamp
        return As(at, "anna", "anna", "t1", stamp, "", operation, target, data)

    def audit(self, **wanted):
        return list_audit(self.queries, AuditFilter(**wanted), None, 1000)


def test_a_user_has_their_grants_and_those_of_their_groups():
    team = Team()
    team.ledger.database.execute("""UPDATE person SET groups = '["/data"]'""")
    before = team.table.people["anna"].stamp
    team.do(GrantRole(2, "group:/other", ADMIN))
    assert team.table.people["anna"].stamp == before
    team.do(GrantRole(2, "group:/data", Grant(Role.VIEWER, "*")))
    assert team.table.people["anna"].stamp > before
    expected = (ETL, Grant(Role.VIEWER, "*"))
    assert team.table.grants_of("anna") == rows.grants_of(team.ledger.database, "anna") == expected
    assert team.do(GrantRole(3, "anna", Grant(Role.VIEWER, "etl_*"))) == "author"
    assert "viewer for etl_*" in refused(team.do(RevokeRole(4, "anna", None, "hr_*")), "not-found")
    assert team.do(RevokeRole(4, "anna", None, None)) == 1
    refused(team.do(GrantRole(5, "nobody", ETL)), "not-found")


def test_names_are_never_given_again_and_grants_have_a_limit():
    team = Team()
    assert team.do(DisablePerson(2, "anna", True)) == 1
    assert "user enable anna" in refused(team.do(AddPerson(3, "anna")), "conflict")
    refused(team.do(AddPerson(3, "schedule")), "conflict")
    refused(team.do(token("t2")), "conflict")
    team.do(DisablePerson(4, "anna", False))
    assert team.table.state_of(team.table.tokens["t1"], 5) == "revoked"
    answers = team.do(*(GrantRole(5, "anna", Grant(Role.VIEWER, f"w{n}")) for n in range(20)))
    assert answers[:19] == [""] * 19
    refused(answers[19], "too-many")


def test_the_oldest_login_goes_but_no_token():
    team, many = Team(), range(MAX_TOKENS_PER_USER + 10)
    team.do(*(token(f"l{n}", kind=TokenKind.CLI, created=n) for n in many))
    answers = team.do(*(token(f"k{n}") for n in many))
    refused(answers[MAX_TOKENS_PER_USER - 1], "too-many")
    valid = {id for id, each in team.table.tokens.items() if each.ended is None}
    assert {"t1", "l10", "k0"} <= valid
    assert "l9" not in valid
    assert len(valid) == 2 * MAX_TOKENS_PER_USER
    assert len(team.table.tokens) == len(valid) + 5


@pytest.mark.parametrize(
    "change",
    [RevokeApiToken(3, "t1"), RevokeRole(3, "anna", None, None), DisablePerson(3, "anna", True)],
    ids=["token", "role", "user"],
)
def test_a_right_that_goes_before_apply_stops_the_command(change):
    team = Team()
    start = team.as_anna(SubmitRun(5, "r1", "w", 1, b"{}", "x", 0, 5))
    put = team.as_anna(Put(5, b"k", b"v", None, False))
    for answer in team.do(change, start, put)[1:]:
        refused(answer, "stale-rights")
    assert team.queries.run("r1") is None
    assert team.audit() == []


def test_the_previous_node_token_writes_nothing():
    team = Team()
    team.do(token("b", "user", TokenKind.BROWSER))
    assert team.do(RenewNodeToken(2, 1)) == 1
    refused(team.do(RenewNodeToken(2, 1)), "conflict")
    refused(team.do(As(3, "user", "", "", 0, "", "op", "", b"")), "stale-rights")
    refused(team.do(As(3, "user", "user", "b", 0, "", "op", "", b"")), "stale-rights")
    assert team.do(As(3, "user", "", "", 1, "", "op", "", b"")) == "recorded"


def test_equal_changes_share_a_row_that_outlasts_the_run():
    team = Team()
    for at in (5, 6, audit.HOUR_MS):
        put = team.as_anna(Put(at, b"k", b"v", None, False), "keys", at)
        assert isinstance(team.do(put), Written)
    team.do(team.as_anna(SubmitRun(5, "r1", "w", 1, b"{}", "x", 0, 5)))
    assert rows.run_authors(team.ledger.database, "r1") == [("anna", "anna", "")]
    team.do(team.as_anna(CancelRun(7, "r1", "anna"), "r1/a", 7, "cancelRun"), DeleteRun(8, "r1"))
    team.do(team.as_anna(CancelRun(9, "r1", "anna"), "r1", 9, "cancelRun"))
    assert rows.run_authors(team.ledger.database, "r1") == []
    assert [(r.count, r.last) for r in team.audit(target="keys")] == [(1, audit.HOUR_MS), (2, 6)]
    found = team.audit(target="r1", operation="cancelrun", who="anna", tokens=("t1",))
    assert [(r.outcome, r.token_name) for r in found] == [("not-found", "t1"), ("ok", "t1")]
    assert team.audit(target="r") == []
    assert len(team.audit(target="r*")) == 2
    assert [r.first for r in team.audit(since=6, until=8)] == [7, 5]


def test_changes_that_alternate_keep_their_order_up_to_a_limit():
    team = Team()
    for at in range(30):
        for target in ("orders", "keys"):
            team.do(team.as_anna(None, target, at, "resume" if at % 2 else "pause"))
    found = team.audit(target="orders")[::-1]
    assert [row.operation for row in found] == ["pause", "resume"] * audit.MAX_TURNS
    assert [row.count for row in found] == [1] * 18 + [6, 6]
    assert [row.count for row in team.audit(target="keys")] == [15, 15]


def test_changes_of_rights_have_rows_of_their_own():
    team = Team()
    team.do(*(team.as_anna(token(id), "rights") for id in ("t2", "t3")))
    assert [row.count for row in team.audit(target="rights")] == [1, 1]


def test_approving_and_declining_are_different_rows():
    team = Team()
    for output in (None, b"{}"):
        team.do(team.as_anna(None, target_of(AnswerTask(1, "r1", "ask", 1, output, "", "anna"))))
    assert [x.target for x in team.audit(target="r1/ask")] == ["r1/ask approved", "r1/ask declined"]


def test_a_flood_pushes_out_only_rows_of_its_sender_and_none_about_rights(monkeypatch):
    monkeypatch.setattr(audit, "MAX_ROWS", 50)
    team = Team()
    team.do(As(1, "user", "", "", 0, "", "op", "first", b""), team.as_anna(token("t2"), "rights"))
    team.do(*(team.as_anna(None, f"t{n}", n * audit.HOUR_MS) for n in range(200)))
    targets = [row.target for row in team.audit()]
    assert len(targets) == 51
    assert {"first", "rights", "t199"} <= set(targets)


def test_old_rows_and_ended_tokens_are_forgotten():
    team = Team()
    team.do(team.as_anna(None), token("long", expires=500 * DAY_MS))
    assert not has_forgettable(team.queries, 30 * DAY_MS)
    team.do(ForgetAccess(32 * DAY_MS))
    assert list(team.table.tokens) == ["long"]
    assert len(team.audit()) == 1
    assert has_forgettable(team.queries, 401 * DAY_MS)
    team.do(ForgetAccess(401 * DAY_MS))
    assert team.audit() == []
    assert team.ledger.database.query("SELECT * FROM audit_size") == []


def test_a_wrapped_command_is_as_light_as_itself():
    team = Team()
    for command, is_light in (Put(5, b"k", b"v", None, False), True), (DeleteRun(5, "r"), False):
        assert team.ledger.is_light([msgspec.msgpack.encode(team.as_anna(command))]) is is_light
