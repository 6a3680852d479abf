"""The names on which a caller has a role, as a filter for lists and for queries.

Rule: a version or a run is visible if its name is, unless it is a trial that runs a notebook in
somebody else's home. That is read from its definition, so it holds for the runs of every release.
"""

from __future__ import annotations

from msgspec import Struct

from grampus.domain.access.caller import Caller, CallerKind
from grampus.domain.access.notes import owner_of_note
from grampus.domain.access.roles import BUILT_IN, Role, covers
from grampus.domain.definition.workflow_pattern import (
    FOR_NOTES,
    is_workflow_pattern,
    patterns_overlap,
)
from grampus.domain.note_path import HOME


class Visible(Struct, frozen=True):
    """Callers with equal rights have equal values, so a value can be the key of a cache."""

    #: None for an admin, who also sees the names of Grampus itself.
    patterns: tuple[str, ...] | None = None
    #: See `Caller.barred`.
    barred: tuple[str, ...] = ()
    #: See `Caller.home`.
    home: str = ""
    #: For a task: its own run, which it sees even if that is private.
    run: str = ""

    @classmethod
    def to(cls, caller: Caller, role: Role = Role.VIEWER) -> Visible:
        if caller.is_admin:
            return ALL_NAMES
        run = caller.run if caller.kind is CallerKind.TASK else ""
        return cls(caller.patterns(role), caller.barred, caller.home, run)

    @property
    def is_all(self) -> bool:
        return self.patterns is None

    def has(self, name: str) -> bool:
        if self.patterns is None:
            return True
        if name.startswith(BUILT_IN) or any(covers(each, name) for each in self.barred):
            return False
        return any(covers(each, name) for each in self.patterns)

    def has_home_of(self, note: str) -> bool:
        """Returns False if a note or folder is in somebody else's home."""
        return self.is_all or owner_of_note(note) in ("", self.home)

    def is_affected_by(self, pattern: str) -> bool:
        """Returns True if a secret, mute or rule with this pattern applies to a visible name."""
        if self.patterns is None or pattern == FOR_NOTES:
            return True
        if any(covers(each, pattern) for each in self.barred):
            return False
        return any(patterns_overlap(each, pattern) for each in self.patterns)

    def sql(self, name: str) -> str:
        """Returns `has` as an SQL condition for the expression `name`."""
        if self.patterns is None:
            return "1"
        # Valid patterns contain no quotes, and no special character of GLOB but the asterisk.
        fits = [f"{name} GLOB '{each}'" for each in self.patterns if is_workflow_pattern(each)]
        but = "".join(f" AND {name} NOT GLOB '{each}'" for each in (f"{BUILT_IN}*", *self.barred))
        return f"(({' OR '.join(fits) or 0}){but})"

    def version_sql(self, row: str) -> str:
        """Returns an SQL condition for a row of `workflow_version`, apart from its name."""
        if self.is_all:
            return "1"
        return f"NOT ({row}.trial AND {runs_private_note(row, self.home)})"

    def run_sql(self, row: str = "run") -> str:
        """Returns an SQL condition for a row of `run`, apart from its workflow's name."""
        if self.is_all:
            return "1"
        return (
            f"(SELECT {row}.id = {_literal(self.run)} OR {self.version_sql('of_run')}"
            " FROM workflow_version AS of_run"
            f" WHERE of_run.name = {row}.workflow AND of_run.version = {row}.version) IS NOT 0"
        )


def runs_private_note(row: str, reader: str = "") -> str:
    """Returns an SQL condition for a row of `workflow_version` that runs a notebook in a home other
    than that of `reader`. Its first part saves parsing most definitions. `apply` uses it too."""
    path = "json_extract(its_task.value, '$.action.path')"
    own = _literal(f"{HOME}/{reader}/")
    return (
        f"instr({row}.content, CAST('{HOME}/' AS BLOB)) AND EXISTS ("
        f"SELECT 1 FROM json_each(CAST({row}.content AS TEXT), '$.tasks') AS its_task"
        " WHERE json_extract(its_task.value, '$.action.type') = 'notebook'"
        f" AND instr({path}, '{HOME}/') = 1 AND instr({path}, {own}) <> 1)"
    )


def _literal(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


ALL_NAMES = Visible()
