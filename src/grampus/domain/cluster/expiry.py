"""Decides when to warn that a token or a certificate expires, or that a snapshot is overdue."""

from __future__ import annotations

from typing import Literal

from msgspec import Struct

from grampus.domain.scalars.duration import format_duration

DAY_MS = 86_400_000
#: What lives shorter than this is meant to expire, and gets no warning.
MIN_LIFE_MS = 2 * DAY_MS

#: `old-ca` stands for the copies of ca.pem from before the servers renewed it by themselves.
Kind = Literal["ca", "old-ca", "certificate", "token", "join-token", "snapshot"]


class Expiring(Struct, frozen=True):
    """Something that is valid from `start` until `expires`, in wall ms."""

    kind: Kind
    name: str
    start: int
    expires: int
    #: The ID of a token.
    id: str = ""


class SnapshotRule(Struct, frozen=True):
    #: When the newest snapshot was completed, in wall ms.
    last: int | None
    #: How old it may get, in ms; 0 without a rule.
    max_age: int
    #: When the rule was set.
    since: int

    def expiring(self) -> list[Expiring]:
        if not self.max_age:
            return []
        start = self.since if self.last is None else self.last
        return [Expiring("snapshot", "", start, start + self.max_age)]


class Notice(Struct, frozen=True):
    #: The same for all warnings that should raise only one alert.
    key: str
    text: str


def find_notice(item: Expiring, now: int) -> Notice | None:
    """Returns the warning that is due, if any."""
    left, life = item.expires - now, item.expires - item.start
    if item.kind == "snapshot":
        # It is repeated, because nothing else ever reveals that backups have stopped.
        stage = 0 if left > 0 else 1 + -left // max(life, DAY_MS)
    else:
        stage = sum(left <= lead for lead in _leads(item.kind, life))
    if not stage:
        return None
    return Notice(f"{item.kind} {item.name} {item.expires} {stage}", _describe(item, left))


def _leads(kind: Kind, life: int) -> tuple[int, ...]:
    """Returns how long before the end each warning comes. The first one leaves tools such as
    certbot, which renew after two thirds of the life, time to do so."""
    if kind in ("ca", "old-ca"):
        return 90 * DAY_MS, 14 * DAY_MS, 2 * DAY_MS, 0
    if life < MIN_LIFE_MS:
        return (0,)
    first = min(14 * DAY_MS, life // 5)
    return first, first // 7, 0


def _describe(item: Expiring, left: int) -> str:
    ends = "has expired" if left <= 0 else f"expires in {_rough(left)}"
    match item.kind:
        case "ca":
            return (
                f"the cluster's certificate authority {ends}. Run `grampus cluster renew-ca`, and"
                " give clients the new ca.pem"
            )
        case "old-ca":
            return (
                f"the servers have renewed their certificate authority, and the old ca.pem {ends}."
                " Run `grampus cluster renew-ca`, and give clients the new one"
            )
        case "certificate":
            return f"the certificate for {item.name} {ends}. Replace the file in `tls_certificate`"
        case "token":
            return (
                f"the token {item.name} {ends}. Replace it, then run: grampus token revoke"
                f" {item.id}"
            )
        case "join-token":
            return (
                f"the reusable join token {item.id} {ends}. Replace it, then run: grampus cluster"
                f" revoke {item.id}"
            )
        case "snapshot":
            limit = format_duration(item.expires - item.start)
            return (
                f"no snapshot was taken for more than {limit}. Run: grampus cluster snapshot FILE"
            )


def _rough(ms: int) -> str:
    hours = ms // 3_600_000
    if hours >= 48:
        return f"{hours // 24} days"
    return f"{hours} hours" if hours >= 2 else "less than 2 hours"
