"""Chooses the one server that migrates its ledger when a stopped cluster skips a release.

Two ledgers that were migrated at different entries would differ for good. So each server waits
until all others have told it their ranks. A rank doesn't change while its server waits, and a
server that has migrated never tells one again, so only one can find that its own is the highest.
All functions are pure.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum

from grampus.consensus.members import FINAL_REFUSALS, LEFT_BEHIND, NotMember, explain_refusal
from grampus.domain.cluster.member import Member
from grampus.errors import VersionMismatch
from grampus.protocol import Goodbye, LedgerRank, Message, Welcome
from grampus.protocol.vitals import DAMAGED

#: What each other member has answered to a Hello, or None if it doesn't run.
Answers = Mapping[Member, Message | None]


class Step(Enum):
    MIGRATE = "migrate this server's ledger"
    FETCH = "fetch the ledger of another server"
    WAIT = "ask again"


def next_step(own: LedgerRank, answers: Answers, newest: int) -> Step:
    """`newest` is this program's newest apply version. Raises NotMember and VersionMismatch."""
    for answer in answers.values():
        if isinstance(answer, Goodbye) and answer.reason in FINAL_REFUSALS:
            raise NotMember(explain_refusal(answer.reason))
        if isinstance(answer, Goodbye) and answer.kind == "wrong-history":
            raise NotMember(explain_refusal(LEFT_BEHIND))
    running = {each: answer for each, answer in answers.items() if isinstance(answer, Welcome)}
    if any(answer.apply >= newest and _has_ledger(answer) for answer in running.values()):
        return Step.FETCH
    if earlier := sorted(each.name for each, answer in running.items() if answer.apply < newest):
        raise VersionMismatch(
            f"an earlier release still runs on {', '.join(earlier)}, and a cluster can only skip a"
            " release while it is stopped. Nothing was changed. Either stop all servers and start"
            " them with this release, or upgrade them one release at a time"
        )
    if missing(answers):
        return Step.WAIT
    ranks = [rank for each, answer in answers.items() if (rank := _rank(each, answer))]
    return Step.MIGRATE if all(own > rank for rank in ranks) else Step.WAIT


def missing(answers: Answers) -> list[str]:
    """Returns the members that the choice is waiting for. One without a ledger isn't among them,
    because it keeps its log and its vote anyway."""
    return sorted(
        each.name if answer is None else f"{each.name} ({answer})"
        for each, answer in answers.items()
        if not isinstance(answer, Welcome) and _rank(each, answer) is None
    )


def _has_ledger(answer: Welcome) -> bool:
    vitals = answer.vitals
    return vitals is not None and vitals.ledger != DAMAGED and vitals.applied > 0


def _rank(member: Member, answer: Message | None) -> LedgerRank | None:
    rank = answer.rank if isinstance(answer, Goodbye) else None
    return rank if rank is not None and rank.id == member.id else None
