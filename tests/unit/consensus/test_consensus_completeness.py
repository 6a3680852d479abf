"""The leader gives a server up only if the stored files can do without it."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from grampus.consensus.members import FINAL_REFUSALS, Members, explain_refusal
from grampus.consensus.membership import file_guard
from grampus.consensus.membership.completeness import reason_to_wait, voters_checksum, with_files
from grampus.consensus.membership.status import MemberLoad, MemberStatus, spare_voters_of_leader
from grampus.domain.health.files import NOT_YET, TO_ACCEPT_LOSS, FileReport, MissingFiles
from grampus.errors import Refused
from tests.support.looped import looped

pytestmark = pytest.mark.raft

THREE = Members(([1, 2, 3], [], [], [], False))
NOW = voters_checksum(THREE)
FETCHING = {"complete": False, "lacks": 2}


def row(name, state="follows", role="voter", **more):
    return MemberStatus(name, name, "", role, state, 0, "", **more)


@pytest.mark.parametrize(
    ("member", "report", "is_complete"),
    [
        (row("b"), FileReport(NOW, lost=5), True),
        (row("b"), FileReport(NOW, lacks=1), False),
        (row("b"), FileReport(), False),
        (row("b"), FileReport(NOW + 1), False),
        (row("b", "silent"), FileReport(NOW), False),
        (row("b"), None, False),
    ],
)
def test_who_is_complete_while_five_files_are_lost(member, report, is_complete):
    reports = {"a": FileReport(NOW, lost=5), "b": report}
    _, judged = with_files([row("a"), member], THREE, reports, dict.fromkeys("ab"))
    assert judged.complete == is_complete


@pytest.mark.parametrize("is_full", [False, True])
def test_logs_are_waited_for_unless_they_cannot_be_copied(is_full):
    loads = {"a": MemberLoad(0, 0, copies_logs=True), "b": MemberLoad(0, 0, refuses_logs=is_full)}
    rows = with_files([row("a"), row("b")], THREE, dict.fromkeys("ab", FileReport(NOW)), loads)
    assert ("task logs" in reason_to_wait(rows[0], rows)) != is_full


def test_an_incomplete_voter_is_no_spare_but_keeps_the_majority():
    progress = dict.fromkeys((2, 3), (0, 0, 0, False, True, 0))
    spare = [spare_voters_of_leader(THREE, 1, progress, ids) for ids in ([], [2], [1, 2, 3])]
    assert spare == [1, 0, 0]


@pytest.mark.parametrize(
    ("rows", "at_risk", "refusal"),
    [
        ([row("a"), row("b"), row("c", "silent", complete=False)], 0, ""),
        ([row("a"), row("b"), row("c", role="learner", **FETCHING)], 0, f"^{NOT_YET}: c still"),
        ([row("a"), row("b", complete=False)], 0, f"^{NOT_YET}: b is checking"),
        ([row("a", **FETCHING), row("b"), row("c", **FETCHING)], 0, ""),
        ([row("a", **FETCHING), row("b", **FETCHING)], 1, f"^{NOT_YET}"),
        ([row("a", complete=False), row("b"), row("c", **FETCHING)], 0, f"^{NOT_YET}"),
        ([row("a", "silent"), row("b", **FETCHING)], 0, ""),
        ([row("a", "silent"), row("b", **FETCHING)], 1, f"dataset d.*{TO_ACCEPT_LOSS}$"),
    ],
)
@looped
async def test_when_the_first_server_may_go(monkeypatch, rows, at_risk, refusal):
    monkeypatch.setattr(file_guard, "PATIENCE_S", 0.01)
    files = SimpleNamespace(
        lost_without=AsyncMock(return_value=MissingFiles(at_risk, ("dataset d",)))
    )
    going = file_guard.require_dispensable(SimpleNamespace(id=0xA, name="a"), files, lambda: rows)
    if refusal:
        with pytest.raises(Refused, match=refusal):
            await going
    else:
        await going


@pytest.mark.parametrize("reason", FINAL_REFUSALS)
def test_a_former_member_is_not_told_to_empty_its_folder(reason):
    assert "empty" not in explain_refusal(reason)
