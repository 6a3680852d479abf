"""Commands about restores. The rules of `ledger.runs.commands` apply."""

from __future__ import annotations

from grampus.ledger.commands import Command


class MarkRestored(Command, frozen=True, tag="mark-restored"):
    """Warns about the unfinished work of a snapshot, and holds it if `hold` is set. `cluster
    restore` applies it before any server has the ledger."""

    at: int
    hold: bool


class DecideHeld(Command, frozen=True, tag="decide-held"):
    """Releases or cancels a held run or backfill, or releases a user. Answer: False if it isn't
    held."""

    at: int
    name: str
    release: bool
    by: str


class EndHold(Command, frozen=True, tag="end-hold"):
    """Stops holding new runs for old ticks and events. They still get their warning."""

    at: int


class NotePeers(Command, frozen=True, tag="note-peers"):
    """Records the leader's `--peers`, so that a restore can print the steps that fit."""

    at: int
    peers: tuple[str, ...]
