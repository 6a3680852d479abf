"""What belongs to a user, who owns a run, and what remains of a lost author role."""

import pytest

from grampus.domain.access.people import DAY_MS, TokenKind
from grampus.domain.access.roles import Grant, Role
from grampus.domain.resources.quota import Quota
from grampus.ledger.access.commands import (
    AddPerson,
    DisablePerson,
    GrantRole,
    RevokeApiToken,
    RevokeRole,
)
from grampus.ledger.access.former_authors import saved_as_author
from grampus.ledger.access.owners import list_owned
from grampus.ledger.isolation.commands import SetIsolation
from grampus.ledger.notes.commands import SaveNote
from grampus.ledger.quotas.commands import DeleteQuota, SetQuota
from grampus.ledger.runs.commands import CancelRun
from grampus.scheduler.core.inputs import OwnerLoaded, TeamsLoaded
from grampus.scheduler.owner_loader import OwnerLoader
from tests.unit.ledger.test_ledger_access import ETL, Team, token

HASH = "a" * 64


@pytest.fixture
def team():
    """Anna is an author of `etl_*`, and Ben has no role."""
    team = Team()
    team.do(AddPerson(1, "ben"))
    return team


def save(team, path, at, by="anna"):
    team.do(SaveNote(at, path, HASH, 1, 0, "", by))


def may_run(team, path, workflow="etl_a", version=1, hash=HASH):
    return saved_as_author(team.queries, workflow, path, version, hash)


@pytest.mark.parametrize("loss", ["revoked", "lowered", "of a group"])
def test_a_lost_role_covers_only_what_was_saved_with_it(team, loss):
    if loss == "of a group":
        sql = "UPDATE person SET groups = ? WHERE name = 'anna'"
        team.ledger.database.execute(sql, ('["/data"]',))
        team.do(RevokeRole(2, "anna", None, None), GrantRole(2, "group:/data", ETL))
    save(team, "first.py", 3)
    save(team, "his.py", 4, "ben")
    save(team, "last.py", 5)
    team.do(
        {
            "revoked": RevokeRole(6, "anna", None, None),
            "lowered": GrantRole(6, "anna", Grant(Role.VIEWER, "etl_*")),
            "of a group": RevokeRole(6, "group:/data", None, None),
        }[loss]
    )
    save(team, "later.py", 7)
    paths = "first.py", "his.py", "last.py", "later.py"
    assert [path for path in paths if may_run(team, path)] == ["first.py", "last.py"]
    for other in {"workflow": "hr_a"}, {"version": 2}, {"hash": "b" * 64}:
        assert not may_run(team, "last.py", **other)


def test_a_lost_viewer_role_covers_nothing(team):
    team.do(GrantRole(2, "anna", Grant(Role.VIEWER, "hr_*")))
    save(team, "note.py", 3)
    team.do(RevokeRole(4, "anna", None, None))
    assert [may_run(team, "note.py", name) for name in ("etl_a", "hr_a")] == [True, False]


def owned(team, user="anna", now=5):
    return [each.id for each in list_owned(team.queries, user, now)]


def test_a_user_owns_the_working_tokens_that_they_issued_to_others(team):
    team.do(token("not hers", "ben"), team.as_anna(token("her own")))
    for id, expires in ("lasting", DAY_MS), ("short", 100), ("revoked", DAY_MS):
        team.do(team.as_anna(token(id, "ben", expires=expires)))
    team.do(RevokeApiToken(6, "revoked"))
    assert [owned(team, now=now) for now in (99, 100)] == [["lasting", "short"], ["lasting"]]
    assert owned(team, "ben") == []


def test_disabling_a_user_ends_only_their_own_invitations(team):
    team.do(AddPerson(1, "cleo"), token("not hers", "cleo", TokenKind.INVITATION))
    team.do(team.as_anna(token("invitation", "ben", TokenKind.INVITATION)))
    team.do(team.as_anna(token("deploy", "ben")))
    team.do(DisablePerson(6, "anna", False))
    assert owned(team) == ["invitation", "deploy"]
    team.do(DisablePerson(7, "anna", True))
    sql = "SELECT id FROM api_token WHERE ended IS NULL ORDER BY id"
    assert team.ledger.database.query(sql) == [("deploy",), ("not hers",)]


def test_the_scheduler_learns_the_owners_of_unfinished_runs_when_they_change(team):
    loader = OwnerLoader(team.ledger.database)
    team.ledger.database.execute(
        "INSERT OR REPLACE INTO version_scope VALUES ('w', 1, '', 'ben', 0, 0)"
    )

    def news():
        inputs = loader.with_owners(team.events)
        return [each for each in inputs if isinstance(each, OwnerLoaded | TeamsLoaded)]

    team.do(SetIsolation(2, "off"), GrantRole(2, "ben", Grant(Role.AUTHOR, "*")))
    assert news() == [TeamsLoaded((), {})]
    for run in ("ended", "r"):
        team.submit(run, request=run)
        assert news() == [OwnerLoaded(run, "@ben")]
    for command, expected in [
        (CancelRun(3, "ended", "ben"), []),
        (GrantRole(3, "anna", Grant(Role.VIEWER, "w*")), []),
        (GrantRole(3, "anna", Grant(Role.AUTHOR, "w*")), [TeamsLoaded((), {"r": "w*"})]),
        (SetQuota(3, "w", 2, None, None), [TeamsLoaded((Quota("w", 2),), {"r": "w"})]),
        (DeleteQuota(3, "w"), [TeamsLoaded((), {"r": "w*"})]),
        (RevokeRole(3, "anna", None, "w*"), [TeamsLoaded((), {"r": "@ben"})]),
    ]:
        team.do(command)
        assert news() == expected, command
