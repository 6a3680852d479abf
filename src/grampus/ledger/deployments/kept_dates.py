"""Carries dates through a deployment or rollback that renames workflows or brings them back."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from grampus.domain.reason_codes import ReasonCode
from grampus.ledger.dates.pruning import count_dates, pruned_by, reveal, set_note
from grampus.ledger.dates.queries import read_note
from grampus.ledger.dates.renaming import find_obstacle, find_old_name, live_version, rename
from grampus.ledger.deployments.commands import Changed, Deployment, Published
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.former_names import find_heir
from grampus.ledger.services.commands import ApplyService


class KeptDates:
    """Create it before the members are published, and call `finish` after that."""

    def __init__(self, tx: RunTransaction, deployment: Deployment, gone: Sequence[str]) -> None:
        self._tx, self._deployment = tx, deployment
        self.refusals: list[str] = []
        #: The new name of each published workflow that loses its own.
        self.renamed: dict[str, str] = {}
        #: The same for renames that are undone, by a rollback or by reverting their commit.
        self._undone: dict[str, str] = {}
        self._revealed: set[str] = set()
        for member in deployment.members:
            if isinstance(member, ApplyService):
                continue
            if pruned_by(tx, member.name) == deployment.source:
                reveal(tx, member.name)
                self._revealed.add(member.name)
            if (old := find_old_name(tx, member)) and not find_heir(tx.db, old):
                self._add_rename(old, member.name)
        for member in deployment.members:
            heir = None if isinstance(member, ApplyService) else find_heir(tx.db, member.name)
            if heir is None or heir in self.renamed or heir in self._undone:
                continue
            if (deployment.prune and heir in gone) or pruned_by(tx, heir) == deployment.source:
                self._undone[heir] = member.name
                self.refusals += filter(None, [find_obstacle(tx, heir)])
                self._add_rename(heir, member.name)

    def _add_rename(self, old: str, new: str) -> None:
        tx, deployment = self._tx, self._deployment
        owner = tx.db.value("SELECT source FROM source_member WHERE workflow = ?", (old,))
        if (
            deployment.source
            and owner not in (None, deployment.source)
            and not deployment.take_over
        ):
            self.refusals.append(
                f"{old} belongs to the source {owner}: to rename it, add --take-over"
            )
        if live_version(tx, old):
            self.renamed[old] = new

    def finish(self, at: int, results: Sequence[Published | str]) -> None:
        """Adds to each result what has happened to its dates."""
        tx = self._tx
        if any(isinstance(each, str) for each in results):
            return
        for heir, name in self._undone.items():
            if not find_heir(tx.db, heir):  # Its own `renamed_from` may have done it.
                rename(tx, at, heir, name, is_new=True)
        for member, result in zip(self._deployment.members, results, strict=True):
            if member.name in self._revealed and (dates := count_dates(tx, member.name)):
                set_note(tx, member.name, f"gets back its {dates}")
            if isinstance(result, Published) and result.created:
                result.changes.extend(filter(None, [read_note(tx.db, member.name)]))

    def describe_renamed(self) -> Iterator[Changed]:
        for old, new in self.renamed.items():
            yield Changed("workflow", old, "pruned", ReasonCode.RENAMED.text(new))
