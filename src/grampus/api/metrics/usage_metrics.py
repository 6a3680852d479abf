"""Renders how full the limits are that users share, in the text format of Prometheus."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from grampus.domain.health.crowding import Usage

_GAUGES: dict[str, tuple[str, Callable[[Usage], float]]] = {
    "grampus_shared_used": ("What all users hold. Keys are in bytes.", lambda each: each.total),
    "grampus_shared_limit": ("The limit that users share.", lambda each: each.limit),
    "grampus_largest_share_ratio": (
        "How full the largest user's share is.",
        lambda each: round(each.fullness, 4),
    ),
}


def render_usage(usages: Sequence[Usage]) -> str:
    lines = []
    for name, (text, value) in _GAUGES.items():
        lines += [f"# HELP {name} {text}", f"# TYPE {name} gauge"]
        lines += [f'{name}{{what="{each.what}"}} {value(each)}' for each in usages]
    return "".join(f"{line}\n" for line in lines)
