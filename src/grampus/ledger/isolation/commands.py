"""The command about isolation. The rules of `ledger.runs.commands` apply."""

from __future__ import annotations

from grampus.domain.access.isolation import Mode
from grampus.ledger.commands import Command


class SetIsolation(Command, frozen=True, tag="set-isolation"):
    """Applies to the runs that begin from now on. Unless it turns isolation off, it also gives
    trusted versions to the team of their name. Answer: the mode."""

    at: int
    mode: Mode
