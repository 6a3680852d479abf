"""Commands that several parts of the command line suggest."""

from __future__ import annotations


def repair_command(name: str) -> str:
    """Returns the command that brings a workflow and everything downstream up to date."""
    return f"grampus backfill start {name} --only outdated --dependents --wait"
