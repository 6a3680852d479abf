"""The conditions of damaged files, and of ledgers that differ."""

from __future__ import annotations

from msgspec import Struct


class Damage(Struct, frozen=True):
    """One damaged file that a node has found."""

    at: int
    path: str
    #: The mount point and the device that hold it.
    disk: str
    #: True if a good copy has replaced it, or will when it is needed.
    is_repaired: bool
