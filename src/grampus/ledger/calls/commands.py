"""The command by which a driver makes calls. It belongs to apply version 9."""

from __future__ import annotations

from msgspec import Struct

from grampus.domain.flow.calls import Changes


class AddCalls(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag="add-calls"):
    """Adds to the history of a dynamic run, and ends the timers that are due."""

    at: int
    run: str
    #: The fencing token of the driver's attempt.
    token: int
    changes: Changes
