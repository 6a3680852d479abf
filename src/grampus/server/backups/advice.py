"""Tells the owner of a node whose data is damaged how to restore it."""

from __future__ import annotations

from grampus.config import Config


def restore_advice(config: Config) -> str:
    """Returns what to run. It needs no ledger, and never raises."""
    return f"restore a snapshot: grampus cluster restore FILE --data {config.data}-restored --hold"
