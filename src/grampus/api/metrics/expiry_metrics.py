"""Renders expiry dates and the time of the newest snapshot, in the text format of Prometheus."""

from __future__ import annotations

from collections.abc import Sequence

from grampus.domain.cluster.expiry import Expiring

_EXPIRY, _SNAPSHOT = "grampus_expiry_timestamp_seconds", "grampus_last_snapshot_timestamp_seconds"


def render_expiry(items: Sequence[Expiring], last_snapshot: int | None) -> str:
    """Shows only the soonest of each kind, because viewers may not see the names of tokens."""
    soonest: dict[str, int] = {}
    for item in items:
        soonest[item.kind] = min(item.expires, soonest.get(item.kind, item.expires))
    lines = [
        f"# HELP {_EXPIRY} When the next one of a kind expires.",
        f"# TYPE {_EXPIRY} gauge",
        *(f'{_EXPIRY}{{kind="{kind}"}} {at // 1000}' for kind, at in soonest.items()),
        f"# HELP {_SNAPSHOT} When the newest snapshot was taken, or 0.",
        f"# TYPE {_SNAPSHOT} gauge",
        f"{_SNAPSHOT} {(last_snapshot or 0) // 1000}",
    ]
    return "".join(f"{line}\n" for line in lines)
