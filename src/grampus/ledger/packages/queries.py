"""Reads pinned packages."""

from __future__ import annotations

from typing import NamedTuple

from msgspec import Struct

from grampus.domain.access.visible import ALL_NAMES, Visible
from grampus.domain.definition.pins import Pins, decode_pins, public_versions
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.storage.sqlite import Database

#: How many resolutions of one list are shown, or named in an assignment. These are the newest.
MAX_LISTED = 50
_NEWEST = f"ORDER BY at DESC, requirements, platform LIMIT {MAX_LISTED}"
#: The current pins of the project's workflows, and of trial runs of its files. Workflows that have
#: never been refreshed come first, so that trying an upgrade in one doesn't spread to others.
_OF_PROJECT = """
WITH related (workflow, version) AS (
    SELECT w.name, w.version FROM source_member own
    JOIN source_member other USING (source) JOIN workflow w ON w.name = other.workflow
    WHERE own.workflow = ?1
    UNION
    SELECT other.name, other.version FROM workflow_version own
    JOIN workflow_version other USING (bundle)
    WHERE own.name = ?1 AND own.version = ?2 AND NOT own.trial AND other.trial
)
SELECT DISTINCT workflow, version, generation
FROM related CROSS JOIN package_resolution r USING (workflow)
WHERE list = ?3 AND requirements = ?4 AND platform = ?5 AND generation = (
    SELECT coalesce(max(generation), 0) FROM package_refresh WHERE workflow = r.workflow
)
ORDER BY generation, at, workflow
"""


class ListKey(NamedTuple):
    """Identifies the `requires` of a workflow's tasks between two refreshes."""

    workflow: str
    generation: int
    list: str
    #: The tasks' worker group.
    group: str


class ResolutionView(Struct, frozen=True):
    platform: str
    model: str
    worker: str
    resolved: int
    pins: Pins


class ListView(Struct, frozen=True):
    tasks: list[str]
    resolutions: list[ResolutionView]


#: The condition for a list's rows. Its parameters are the fields of a `ListKey`.
_OF_LIST = "workflow = ? AND generation = ? AND list = ? AND grp IN ('', ?)"


def read_generation(db: Database, workflow: str, run: str | None = None) -> int:
    """Returns the generation of a run, or the one that a new run would get."""
    generation: int = db.value(
        "SELECT coalesce(max(generation), 0) FROM package_refresh WHERE workflow = ?1"
        " AND (?2 IS NULL OR generation <= (SELECT seq FROM run WHERE id = ?2))",
        (workflow, run),
    )
    return generation


def read_digests(db: Database, key: ListKey) -> dict[str, str]:
    """Returns `PinScope.digests`."""
    sql = "SELECT requirements || '/' || platform, digest FROM package_resolution"
    return dict(db.query(f"{sql} WHERE {_OF_LIST} {_NEWEST}", key))


def read_pins(db: Database, key: ListKey, requirements: str, platform: str) -> Pins | None:
    data = db.value(
        "SELECT pins FROM package_resolution JOIN package_set USING (digest)"
        f" WHERE {_OF_LIST} AND requirements = ? AND platform = ?",
        (*key, requirements, platform),
    )
    return None if data is None else decode_pins(data)


def read_preferred(db: Database, key: ListKey, requirements: str) -> dict[str, str]:
    """Returns the versions that any group and platform has pinned for a list first. Only numbers
    pass between groups, so each still takes the files from its own index."""
    data = db.value(
        "SELECT pins FROM package_resolution JOIN package_set USING (digest) WHERE workflow = ?"
        " AND generation = ? AND list = ? AND requirements = ? ORDER BY at, platform LIMIT 1",
        (key.workflow, key.generation, key.list, requirements),
    )
    return {} if data is None else public_versions(decode_pins(data))


def read_project_pins(
    queries: RunQueries, key: ListKey, run: str, requirements: str, platform: str
) -> Pins | None:
    """Returns the pins that a run should take over from its project, if it has none of its own."""
    db = queries.database
    if key.generation or read_pins(db, key, requirements, platform) is not None:
        return None
    version = db.value("SELECT version FROM run WHERE id = ?", (run,))
    groups = _groups(queries, key, version) if key.group is None else {key.group}
    rows = db.query(_OF_PROJECT, (key.workflow, version, key.list, requirements, platform))
    for workflow, other_version, generation in rows:
        other = ListKey(workflow, generation, key.list, key.group)
        pins = read_pins(db, other, requirements, platform)
        if pins is None or not (found := _groups(queries, other, other_version)):
            continue
        # Only the workers that may run a task get a say in its packages.
        if found <= groups or not _is_for_all_groups(db, other, requirements, platform):
            return pins
    return None


def _is_for_all_groups(db: Database, key: ListKey, requirements: str, platform: str) -> bool:
    return read_pins(db, key._replace(group=""), requirements, platform) is not None


def _groups(queries: RunQueries, key: ListKey, version: int) -> set[str]:
    """Returns the groups of the tasks that have this list."""
    if (graph := queries.graph(key.workflow, version)) is None:
        return set()
    return {graph.task(i).group for i, each in graph.package_lists.items() if each == key.list}


def newest_version(queries: RunQueries, workflow: str, visible: Visible = ALL_NAMES) -> int | None:
    """Returns the published version, or else the newest one, such as that of a job."""
    version: int | None = queries.database.value(
        "SELECT coalesce((SELECT version FROM workflow WHERE name = ?1 AND deleted = 0),"
        " (SELECT max(version) FROM workflow_version v"
        f" WHERE name = ?1 AND {visible.version_sql('v')}))",
        (workflow,),
    )
    return version


def list_resolutions(
    queries: RunQueries, workflow: str, version: int, run: str | None
) -> list[ListView]:
    """Returns the lists of a version, with the pins that `run` has or that a new run would get."""
    db, graph = queries.database, queries.graph(workflow, version)
    if graph is None:
        return []
    generation = read_generation(db, workflow, run)
    lists: dict[ListKey, ListView] = {}
    for index, name in graph.package_lists.items():
        key = ListKey(workflow, generation, name, graph.task(index).group)
        if key not in lists:
            lists[key] = ListView([], _read_resolutions(db, key))
        lists[key].tasks.append(graph.tasks[index].name)
    return list(lists.values())


def _read_resolutions(db: Database, key: ListKey) -> list[ResolutionView]:
    rows = db.query(
        "SELECT platform, model, worker, at, pins FROM package_resolution"
        f" JOIN package_set USING (digest) WHERE {_OF_LIST} {_NEWEST}",
        key,
    )
    return [
        ResolutionView(platform, model, worker, at, decode_pins(pins))
        for platform, model, worker, at, pins in rows
    ]
