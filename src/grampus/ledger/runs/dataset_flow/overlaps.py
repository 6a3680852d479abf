"""Keeps writes to other partitions from causing warnings."""

from __future__ import annotations

from grampus.domain.datasets.partition_names import LOOSE, select
from grampus.ledger.runs.dataset_flow.inputs import Input, Inputs, Level
from grampus.ledger.runs.dataset_rows import VersionKey, read_selectors
from grampus.ledger.runs.partition_rows import query_states, read_histories, read_shape
from grampus.storage.sqlite import Database


class Overlaps:
    """Answers for the partitions that one task names. Without partitions, everything overlaps."""

    def __init__(self, db: Database, inputs: Inputs, key: VersionKey) -> None:
        self._db, self._key, self._top = db, key, inputs.top.run
        self._is_whole = read_shape(db, key) is None
        self.selectors = () if self._is_whole else self._named_by(inputs.levels[0])

    def _named_by(self, task: Level) -> tuple[str, ...]:
        return read_selectors(self._db, task.run, task.idx, self._key.name)

    def has_rewrite(self, left: Input) -> bool:
        """Returns True if its workflow has written a partition again that `left` had written."""
        if self._is_whole:
            return True
        histories = read_histories(self._db, self._key, self.selectors, left.key.version)
        return any(
            any(each.top == left.top and each.first <= left.key.version for each in states)
            and any(x.workflow == left.workflow and x.first > left.key.version for x in states)
            for part, states in histories.items()
            if part != LOOSE
        )

    def has_write(self, later: Input) -> bool:
        """Returns True if a run has written any of them after the base of its `later` writer."""
        return self._is_whole or any(
            top == later.top or self._key.trial
            for _, top in self._changes(self._key._replace(version=later.key.version))
        )

    def has_changed_for(self, reader: Level, seen: int) -> bool:
        """Returns True if somebody else has changed one that `reader` has read too."""
        if self._is_whole:
            return True
        changes = self._changes(VersionKey(self._key.name, "", seen))
        changed = [part for part, top in changes if top != self._top]
        return bool(select(self._named_by(reader), changed)[0])

    def _changes(self, since: VersionKey) -> list[tuple[str, str]]:
        return query_states(self._db, "p.top", "p.first > ?3 AND p.outdates", since, self.selectors)
