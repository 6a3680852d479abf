"""Commands about expiry. The rules of `ledger.runs.commands` apply."""

from __future__ import annotations

from grampus.ledger.commands import Command


class ReportExpiry(Command, frozen=True, tag="report-expiry"):
    """Raises a `worker` alert in each channel that hasn't had one with this key. So all servers can
    report the same thing, and a rule that is added later still gets it."""

    at: int
    key: str
    text: str


class RecordSnapshot(Command, frozen=True, tag="record-snapshot"):
    """Records that a snapshot was completed at this time."""

    at: int


class SetSnapshotAge(Command, frozen=True, tag="set-snapshot-age"):
    """Sets how old the newest snapshot may get, in ms. 0 removes the rule."""

    at: int
    max_age: int


class PublishAuthority(Command, frozen=True, tag="publish-authority"):
    """Stores a renewed certificate of the authority (PEM), which every server then adopts."""

    at: int
    certificate: bytes
