"""Chooses the apply version with which a seed begins."""

from __future__ import annotations

from grampus.ledger.versions import OLDEST_APPLIED, newest

#: One seed in this many begins with the oldest apply version.
OLD_SEED_INTERVAL = 4


def initial_version(seed: int) -> int:
    """Returns the newest version, which users run, for most seeds, and otherwise the oldest."""
    return newest() if seed % OLD_SEED_INTERVAL else OLDEST_APPLIED
