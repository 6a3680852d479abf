"""Remembers what each deployment has replaced. A rollback deploys the newest of these states again,
and forgets it, so the next one goes further back."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from grampus.domain.schedules.schedule_names import name_range
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.storage.sqlite import Database

#: How many deployments of a source can be rolled back. Older versions may have been deleted.
KEPT_STATES = 10
#: It leaves out a workflow that was pruned, and only waits for its runs to end.
_MEMBER = """
SELECT w.version, coalesce(m.file, ''), s.replicas, iif(s.live != w.version, w.version, 0),
coalesce(s.live, 0), w.paused, s.stopped, coalesce(m.source, '') FROM workflow w
LEFT JOIN source_member m ON m.workflow = w.name LEFT JOIN service s ON s.name = w.name
WHERE w.name = ? AND NOT w.deleted AND NOT coalesce(m.paused, 0)
"""
_NEWEST = "FROM source_history WHERE source = ?1 ORDER BY number DESC LIMIT"


class EarlierMember(Struct, frozen=True, array_like=True):
    version: int
    file: str
    #: In a stored state, it is None unless the deployment has changed it.
    replicas: int | None
    #: The newest version of a service if it wasn't live, and the one that was. Otherwise 0.
    unserved: int = 0
    live: int = 0
    is_paused: bool = False
    is_stopped: bool = False
    #: Whether each schedule was paused, by its full name.
    schedules: dict[str, bool] = {}
    #: Empty if it was applied by hand.
    source: str = ""
    #: True if the deployment has pruned it.
    is_pruned: bool = False


class Earlier(Struct, frozen=True, array_like=True):
    commit: str
    committed_at: int | None
    members: dict[str, EarlierMember]
    #: The pools and alert rules that the deployment has changed, such as "pool warehouse".
    settings: list[str]
    #: The members that were deleted by hand since. It is filled in when the state is read.
    deleted: list[str] = []


def read_members(db: Database, names: Iterable[str]) -> dict[str, EarlierMember]:
    members = {}
    for name in sorted(names):
        if row := db.one(_MEMBER, (name,)):
            version, file, replicas, unserved, live, paused, stopped, source = row
            members[name] = EarlierMember(
                version, file, replicas, unserved, live, bool(paused), bool(stopped),
                read_schedules(db, name), source,
            )  # fmt: skip
    return members


def read_schedules(db: Database, workflow: str) -> dict[str, bool]:
    rows = db.query(
        "SELECT workflow, paused FROM schedule"
        " WHERE workflow = ? OR (workflow > ? AND workflow < ?) ORDER BY workflow",
        name_range(workflow),
    )
    return {name: bool(paused) for name, paused in rows}


def remember(db: Database, source: str, number: int, earlier: Earlier, gone: Sequence[str]) -> None:
    """Call it after the deployment. `gone` has the members that were gone before it."""
    members = dict(earlier.members)
    services = [name for name, each in members.items() if each.replicas is not None]
    present = read_members(db, members)
    for name in sorted(members.keys() - present.keys()):
        members[name] = replace(members[name], is_pruned=True)
    for name in services:
        before, now = members[name], present.get(name)
        if before.live and (now is None or now.version != before.version):
            members[name] = replace(before, version=before.live)
        if now is not None and now.replicas == before.replicas:
            members[name] = replace(members[name], replicas=None)
    state = msgspec.msgpack.encode(replace(earlier, members=members))
    db.execute(
        "INSERT OR REPLACE INTO source_history (source, number, state) VALUES (?, ?, ?)",
        (source, number, state),
    )
    if gone:
        sql = "UPDATE source_history SET gone = ? WHERE source = ? AND number = ?"
        db.execute(sql, (" ".join(gone), source, number))
    kept = f"SELECT number {_NEWEST} {KEPT_STATES}"
    db.execute(
        f"DELETE FROM source_history WHERE source = ?1 AND number NOT IN ({kept})", (source,)
    )


def read_gone(db: Database, source: str) -> list[str]:
    """Returns the members of the newest state that were gone."""
    return str(db.value(f"SELECT gone {_NEWEST} 1", (source,)) or "").split()


def forget_newest(db: Database, source: str) -> None:
    newest = f"SELECT number {_NEWEST} 1"
    db.execute(f"DELETE FROM source_history WHERE source = ?1 AND number = ({newest})", (source,))


def read_earlier(queries: RunQueries, source: str) -> Earlier | None:
    """Returns the state that a rollback would bring back."""
    return read_newest(queries.database, source)


def read_newest(db: Database, source: str) -> Earlier | None:
    state = db.value(f"SELECT state {_NEWEST} 1", (source,))
    if state is None:
        return None
    earlier = msgspec.msgpack.decode(state, type=Earlier)
    # What somebody has deleted by hand since then stays deleted.
    present = read_members(db, earlier.members)
    kept = {name: x for name, x in earlier.members.items() if x.is_pruned or name in present}
    return replace(earlier, members=kept, deleted=sorted(earlier.members.keys() - kept.keys()))
