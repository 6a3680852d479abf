"""Remembers which nodes have lately moved large blobs in pieces, and why. Times are in seconds."""

from __future__ import annotations

KEPT_S = 3600.0
#: Only the newest ones are kept, because a server publishes them in its key.
MAX_NODES, MAX_REASON = 3, 120


class Detours:
    def __init__(self) -> None:
        #: The reason and its time, by `ROLE/NAME`, oldest first.
        self._nodes: dict[str, tuple[str, float]] = {}

    def add(self, node: str, reason: str, now: float) -> None:
        self.remove(node)
        self._nodes[node] = "".join(filter(str.isprintable, reason[:MAX_REASON])), now
        if len(self._nodes) > MAX_NODES:
            self.remove(next(iter(self._nodes)))

    def remove(self, node: str) -> None:
        self._nodes.pop(node, None)

    def recent(self, now: float) -> dict[str, str]:
        """Returns the reasons by node, such as "worker gpu-1"."""
        return {
            node.replace("/", " "): reason
            for node, (reason, at) in sorted(self._nodes.items())
            if now - at < KEPT_S
        }
