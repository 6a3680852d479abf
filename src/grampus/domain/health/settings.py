"""The conditions of a node whose own settings, or its machine's, don't work."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from grampus.domain.health.condition import Condition

MISPLACED_SETTING = "misplaced_setting"
#: How many of a node's settings the condition names.
MAX_MISPLACED = 5


def judge_settings(node: str, misplaced: Sequence[str]) -> Iterator[Condition]:
    """`misplaced` is from the node's `Config`."""
    if misplaced:
        yield Condition(
            MISPLACED_SETTING,
            node,
            f"on {node}, {'; '.join(misplaced[:MAX_MISPLACED])}",
            f"move settings above the file's first [table], and restart {node}. If you meant a team"
            " or a label, put its name in quotes",
            "warning",
        )


def judge_look_ups(node: str, trouble: str) -> Iterator[Condition]:
    """`trouble` comes from `rpc.names`."""
    if trouble:
        yield Condition(
            "name_lookups",
            node,
            f"on {node}, {trouble}",
            f"check the name, and each name server in /etc/resolv.conf on {node}. Meanwhile it uses"
            " the last addresses that it knows",
            "warning",
        )
