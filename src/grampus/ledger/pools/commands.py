"""Commands about pools. The rules of `ledger.runs.commands` apply."""

from __future__ import annotations

from grampus.ledger.commands import Command


class SetPool(Command, frozen=True, tag="set-pool"):
    """Creates a pool, or changes its number of places. Live attempts continue, even if they use
    more places than that. Answer: True if the pool was created."""

    at: int
    name: str
    #: With 0 places, no attempt that needs the pool starts.
    places: int
    by: str


class DeletePool(Command, frozen=True, tag="delete-pool"):
    """Deletes a pool that no workflow and no unfinished run uses. Answer: "deleted"."""

    at: int
    name: str
    by: str


class SetPoolRate(Command, frozen=True, tag="set-pool-rate"):
    """Like `SetPool`, and also sets the rate."""

    at: int
    name: str
    places: int
    by: str
    #: A `Rate` as text, or "" for none.
    rate: str
