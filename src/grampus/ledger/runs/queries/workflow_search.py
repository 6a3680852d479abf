"""Searches the published workflows by name, description, task, tag and owner.

It decodes only these fields of each definition, and bypasses the cache of graphs, which is smaller
than a large installation. Schedules and runs are read only for the workflows of one page.
"""

from __future__ import annotations

from collections import Counter

import msgspec
from msgspec import Struct

from grampus.domain.access.visible import Visible
from grampus.ledger.runs.queries.overview.overview import read_history
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.workflows import read_pause_end
from grampus.ledger.runs.views import RunBriefView, ScheduleView

#: Maximum number of matching tasks that are named for one workflow.
MAX_TASKS = 5


class _Task(Struct):
    name: str


class _Searched(Struct):
    tasks: tuple[_Task, ...] = ()
    description: str = ""
    tags: tuple[str, ...] = ()
    owners: tuple[str, ...] = ()


_DECODER = msgspec.json.Decoder(_Searched)


class Search(Struct, frozen=True, kw_only=True):
    text: str = ""
    #: A workflow needs all of these.
    tags: frozenset[str] = frozenset()
    owners: frozenset[str] = frozenset()


class FoundWorkflow(Struct, frozen=True, kw_only=True):
    name: str
    paused: bool
    paused_until: int | None
    description: str
    tags: tuple[str, ...]
    owners: tuple[str, ...]
    #: Tasks whose names contain the text.
    tasks: list[str]
    schedules: list[ScheduleView]
    history: tuple[RunBriefView, ...]


class SearchResult(Struct, frozen=True, kw_only=True):
    items: list[FoundWorkflow]
    #: The names of all matches, of all pages.
    names: list[str]
    #: Number of workflows with each tag and each owner, whether they match or not.
    tags: dict[str, int]
    owners: dict[str, int]


def search_workflows(
    queries: RunQueries, search: Search, visible: Visible, offset: int, limit: int
) -> SearchResult:
    """Returns the matches from `offset` on. Those whose name matches come first."""
    db, text = queries.database, search.text.strip().casefold()
    rows = db.query(
        "SELECT w.name, w.paused, v.content FROM workflow w JOIN workflow_version v"
        " ON v.name = w.name AND v.version = w.version"
        f" WHERE w.deleted = 0 AND w.has_endpoint = 0 AND {visible.sql('w.name')} ORDER BY w.name"
    )
    tags, owners, matches = Counter[str](), Counter[str](), []
    for name, paused, content in rows:
        found = _DECODER.decode(content)
        tags.update(found.tags)
        owners.update(found.owners)
        if not (search.tags.issubset(found.tags) and search.owners.issubset(found.owners)):
            continue
        tasks = [task.name for task in found.tasks if text in task.name.casefold()] if text else []
        hits = (text in name.casefold(), bool(tasks), text in found.description.casefold())
        if any(hits):
            # The shortest names are the closest matches.
            tasks = sorted(tasks, key=len)[:MAX_TASKS]
            matches.append((hits.index(True), name, bool(paused), found, tasks))
    matches.sort(key=lambda match: match[0])
    items = [
        FoundWorkflow(
            name=name, paused=paused, description=found.description, tags=found.tags,
            owners=found.owners, tasks=tasks, schedules=queries.schedules_of(name),
            history=read_history(db, name, visible),
            paused_until=read_pause_end(db, "workflow", name) if paused else None,
        )
        for _, name, paused, found, tasks in matches[offset : offset + limit]
    ]  # fmt: skip
    return SearchResult(
        items=items,
        names=[match[1] for match in matches],
        tags=dict(sorted(tags.items())),
        owners=dict(sorted(owners.items())),
    )
