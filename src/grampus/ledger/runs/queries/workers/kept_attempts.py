"""Reads the attempts that wait long for an unreachable worker, and says how to free them."""

from __future__ import annotations

from grampus.domain.cluster.lease import DEFAULT_LEASE_MS, KEEP
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.storage.sqlite import Database

#: Number of commands that a sentence contains, and of workers that get a sentence.
MAX_COMMANDS, MAX_WORKERS = 5, 10

_KEPT = """
SELECT s.name, a.run, r.workflow, r.version, a.task
FROM attempt a INDEXED BY attempt_live CROSS JOIN session s ON s.id = a.session
CROSS JOIN run r ON r.id = a.run
WHERE a.ended IS NULL AND (a.lease = ? OR a.lease > ?) AND (s.silent IS NOT NULL OR NOT ?)
"""


def commands_for_kept(
    db: Database, graphs: GraphCache, *, only_unreachable: bool
) -> dict[str, list[str]]:
    """Returns a `declare-lost` command for each attempt with `keep` or a long lease, by worker."""
    found: dict[str, list[str]] = {}
    arguments = KEEP, DEFAULT_LEASE_MS, only_unreachable
    for worker, run, workflow, version, index in db.query(_KEPT, arguments):
        graph = graphs.get(db, workflow, version)
        assert graph is not None
        if index in graph.endpoints:
            continue  # They are replaced without a user.
        found.setdefault(worker, []).append(f"grampus run declare-lost {run} {graph.label(index)}")
    return found


def advice_on_kept(db: Database, graphs: GraphCache, worker: str = "") -> list[str]:
    """Returns a sentence for each unreachable worker that keeps attempts, or only for `worker`."""
    sentences = []
    for name, commands in sorted(commands_for_kept(db, graphs, only_unreachable=True).items()):
        if worker in ("", name):
            more = len(commands) - MAX_COMMANDS
            sentences.append(
                f"Worker {name} is unreachable, and its attempts with long leases wait for it. If"
                f" their processes are gone for good: {'; '.join(commands[:MAX_COMMANDS])}"
                + (f"; and {more:,} more" if more > 0 else "")
            )
    return sentences[:MAX_WORKERS]
