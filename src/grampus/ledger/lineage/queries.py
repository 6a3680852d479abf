"""Reads lineage."""

from __future__ import annotations

import msgspec
from msgspec import Struct

from grampus.domain.access.visible import Visible
from grampus.domain.datasets.records import owner_of
from grampus.domain.lineage import SourceRun
from grampus.ledger.lineage.handlers import MAX_READS
from grampus.ledger.runs.queries.queries import RunQueries

#: The number of periods, promotions or versions in one answer. These are the newest.
MAX_LISTED = 200
#: Each period comes with the move of the alias that has led to it, or else the service's author.
_SERVED = """
SELECT s.service, s.model, s.version, s.alias, s.canary, s.began, s.ended,
    coalesce((SELECT author FROM promotion p WHERE p.model = s.model AND p.version = s.version
        AND p.alias = s.alias AND p.at <= s.began ORDER BY p.at DESC LIMIT 1),
    (SELECT who FROM version_author WHERE s.alias = '' AND workflow = s.service
        AND version = s.revision), '')
FROM served s WHERE {} ORDER BY s.began DESC, s.n DESC LIMIT {}
"""
_SERVING = "SELECT DISTINCT service FROM served WHERE model = {} AND version = {} AND ended IS NULL"


class Period(Struct, frozen=True):
    service: str
    model: str
    version: int
    alias: str
    canary: int
    began: int
    ended: int | None
    promoted_by: str


class Promotion(Struct, frozen=True):
    alias: str
    at: int
    by: str


class Lineage(Struct, frozen=True):
    runs: list[SourceRun] = []
    #: The source runs that still exist.
    existing: frozenset[str] = frozenset()
    #: How many runs the caller may not see. The runs before those are left out too.
    hidden: int = 0
    promotions: list[Promotion] = []
    periods: list[Period] = []


class Descendant(Struct, frozen=True):
    model: str
    version: int
    #: True if the run itself has made it.
    trained: bool
    aliases: list[str]
    #: The services that have it now.
    services: list[str]


def read_lineage(queries: RunQueries, model: str, version: int, visible: Visible) -> Lineage:
    db, key = queries.database, (model, version)
    of_version = "model = ? AND version = ?"
    with db.transaction():
        rows = db.query(f"SELECT data FROM lineage_run WHERE {of_version} ORDER BY n", key)
        shown: dict[str, SourceRun] = {}
        sources = [msgspec.json.decode(data, type=SourceRun) for (data,) in rows]
        hidden = queries.hidden_runs([each.run for each in sources], visible)
        for each in sources:
            is_visible = visible.has(each.workflow) and each.run not in hidden
            is_visible &= all(map(visible.has_home_of, each.homes))
            if is_visible and (not each.feeds or each.feeds in shown):
                shown[each.run] = _visible_part(each, visible)
        existing = [run for run in shown if db.one("SELECT 1 FROM run WHERE id = ?", (run,))]
        sql = f"SELECT alias, at, author FROM promotion WHERE {of_version} ORDER BY at DESC"
        where = f"s.model = ? AND s.version = ? AND {visible.sql('s.service')}"
        return Lineage(
            list(shown.values()),
            frozenset(existing),
            len(rows) - len(shown),
            [Promotion(*row) for row in db.query(sql, key)],
            [Period(*row) for row in db.query(_SERVED.format(where, MAX_LISTED), key)],
        )


def _visible_part(run: SourceRun, visible: Visible) -> SourceRun:
    def seen(versions: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(each for each in versions if visible.has(owner_of(each.partition("@")[0])))

    inputs = tuple(i for i in run.inputs if i.kind != "artifact" or visible.has(i.experiment))
    return msgspec.structs.replace(
        run, models=seen(run.models), datasets=seen(run.datasets), wrote=seen(run.wrote),
        inputs=inputs,
    )  # fmt: skip


def list_periods(
    queries: RunQueries, service: str, at: int | None, visible: Visible
) -> list[Period]:
    """Returns the periods of a service: all, or those that contain a moment."""
    where = (
        f"s.service = ?1 AND {visible.sql('s.model')}"
        " AND (?2 IS NULL OR s.began <= ?2 AND ?2 < coalesce(s.ended, ?2 + 1))"
    )
    rows = queries.database.query(_SERVED.format(where, MAX_LISTED), (service, at))
    return [Period(*row) for row in rows]


def list_descendants(queries: RunQueries, run: str, visible: Visible) -> list[Descendant]:
    """Returns the versions that come from a run, beginning with those that are being served."""
    db, found = queries.database, []
    with db.transaction():
        for model, version, n in db.query(
            f"SELECT model, version, n FROM lineage_run l WHERE run = ?"
            f" AND {visible.sql('model')} AND {visible.sql('workflow')}"
            f" ORDER BY EXISTS ({_SERVING.format('l.model', 'l.version')}) DESC,"
            f" model, version DESC LIMIT {MAX_LISTED}",
            (run,),
        ):
            key = model, version
            aliases = db.query("SELECT alias FROM model_alias WHERE model = ? AND version = ?", key)
            services = [name for (name,) in db.query(_SERVING.format("?", "?"), key)]
            visible_services = sorted(filter(visible.has, services))
            found.append(Descendant(*key, n == 0, [each for (each,) in aliases], visible_services))
    return found


def may_have_descendants(queries: RunQueries, run: str, visible: Visible) -> bool:
    """Returns False only if `list_descendants` is empty, and stays so until a version is added.

    Tracing a version has no event, so the tag of a cached answer wouldn't notice it."""
    return bool(
        queries.database.value(
            f"SELECT EXISTS (SELECT 1 FROM lineage_run WHERE run = ?"
            f" AND {visible.sql('model')} AND {visible.sql('workflow')})"
            f" OR EXISTS (SELECT 1 FROM lineage_due WHERE {visible.sql('model')})",
            (run,),
        )
    )


def is_new_read(queries: RunQueries, run: str, source: str, task: str) -> bool:
    """Returns True if a `RecordRead` would add something. Sub-runs are known without one."""
    if run == source:
        return False
    return not queries.database.value(
        "SELECT EXISTS (SELECT 1 FROM run_read WHERE run = ?1 AND source = ?2 AND task = ?3)"
        " OR EXISTS (SELECT 1 FROM origin WHERE run = ?2 AND owner = ?1)"
        " OR (SELECT count(*) FROM run_read WHERE run = ?1) >= ?4",
        (run, source, task, MAX_READS),
    )
