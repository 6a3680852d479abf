"""Refuses a write to another project's dataset, unless it says `shared`.

A dataset belongs to the projects that write it without that option. Any writer can replace its
files, so the rule doesn't depend on `replace`.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from functools import cached_property

from grampus.domain.datasets.latest import LATEST
from grampus.domain.datasets.options import write_in_full
from grampus.domain.workflow import Task, Workflow
from grampus.ledger.publishing.commands import Member
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import ApplyWorkflow2, unpack_definition
from grampus.ledger.runs.graph_cache import read_definition
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.storage.sqlite import Database

_WRITES = b'"writes":'
#: Decoding every definition instead would block the log.
_OWNERS = """
SELECT DISTINCT entry.key, m.source FROM source_member m
CROSS JOIN workflow w ON w.name = m.workflow
CROSS JOIN workflow_version v ON v.name = w.name AND v.version = w.version
CROSS JOIN json_each(CAST(v.content AS TEXT), '$.tasks') task
CROSS JOIN json_each(task.value, '$.writes') entry
WHERE m.source != ? AND instr(v.content, ?)
AND NOT iif(entry.type = 'object', coalesce(json_extract(entry.value, '$.shared'), 0), 0)
ORDER BY 1, 2
"""


class DatasetOwners:
    """Reads the owners only once, so use it within one command. It leaves out `own_project`."""

    def __init__(self, tx: RunTransaction, own_project: str = "") -> None:
        self._tx, self._own_project = tx, own_project

    @cached_property
    def _owners(self) -> dict[str, list[str]]:
        return _read_owners(self._tx.db, self._own_project)

    def check(self, member: Member, project: str) -> str:
        """Returns why `project` can't publish it, or ""."""
        if not isinstance(member, ApplyWorkflow2) or member.needs > self._tx.version:
            return ""
        content = unpack_definition(member.packed)
        if _WRITES not in content or not self._owners:
            return ""
        for task, dataset, owner in _find_foreign(self._owners, read_definition(content), project):
            return (
                f"tasks.{task.name}.writes: the dataset {dataset} belongs to the project {owner},"
                " and this task could replace its data. Choose another name, or try it with"
                " `grampus run start FILE --trial`. If both should write it, add `shared: true` to"
                " this entry, beside its `folder`"
            )
        return ""


def check_job(queries: RunQueries, job: Workflow, project: str) -> str:
    """Returns why it can't be submitted from `project`, or ""."""
    for _, dataset, owner in _find_foreign(_read_owners(queries.database, project), job, project):
        return (
            f"the dataset {dataset} belongs to the project {owner}, and this job could replace its"
            " data. Choose another name, or submit it from that project's folder. To write it"
            " anyway, use --shared instead of --writes"
        )
    return ""


def _read_owners(db: Database, own_project: str) -> dict[str, list[str]]:
    owners = defaultdict[str, list[str]](list)
    for key, project in db.query(_OWNERS, (own_project, _WRITES)):
        owners[key.removesuffix(LATEST)].append(project)
    return owners


def _find_foreign(
    owners: Mapping[str, list[str]], workflow: Workflow, project: str
) -> Iterator[tuple[Task, str, str]]:
    """Yields each undeclared write with its dataset and the owner of that."""
    for task in workflow.tasks:
        for key, entry in task.writes.items():
            dataset = key.removesuffix(LATEST)
            others = [each for each in owners.get(dataset, ()) if each != project]
            if others and not write_in_full(entry).shared:
                yield task, dataset, others[0]
