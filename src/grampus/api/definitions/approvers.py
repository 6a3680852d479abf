"""Checks that the approvals of a definition can be answered, and that no operator avoids them."""

from __future__ import annotations

from grampus.api.backend import Backend
from grampus.api.notes.note_access import check_repeated_notes
from grampus.api.rights.rights import Rights
from grampus.domain.access.people import is_group
from grampus.domain.access.roles import Role, role_on
from grampus.domain.flow.workflow_calls import approvals_of
from grampus.domain.workflow import Approve, Workflow
from grampus.errors import Problem
from grampus.ledger.access.rows import find_person, grants_of, has_users
from grampus.ledger.runs.queries.queries import RunQueries


def check_approvers(queries: RunQueries, workflow: Workflow) -> list[Problem]:
    """Returns the problems of `who` and `second`. Groups are not checked, because only the identity
    provider knows them."""
    db, problems = queries.database, []
    for task in workflow.tasks:
        approve, field = task.action, f"tasks.{task.name}.approve"
        if not isinstance(approve, Approve) or not (approve.who or approve.second):
            continue
        if not has_users(db):
            text = "needs users, and this cluster has none. Add them with `grampus user add`"
            problems.append(Problem(text, field=f"{field}.{'who' if approve.who else 'second'}"))
            continue
        for name in (each for each in approve.who if not is_group(each)):
            role, text = role_on(grants_of(db, name), workflow.name), ""
            if (person := find_person(db, name)) is None or person.disabled:
                text = f"there is no active user {name}. For a group, write group:NAME"
            elif role is None or not role.includes(Role.VIEWER):
                text = (
                    f"{name} cannot see this workflow. An admin can allow it: grampus user grant"
                    f" {name} --role viewer --for {workflow.name}"
                )
            problems += [Problem(text, field=f"{field}.who")] * bool(text)
    return problems


async def check_version(backend: Backend, rights: Rights, name: str, version: int | None) -> None:
    """Raises Forbidden if the newest version of a workflow has a question that `version` lacks, or
    puts to other people. Authors may run that one, because they could apply it again. Also checks
    the notes that only this version runs."""
    if version is None:
        return
    await check_repeated_notes(backend, rights.caller, name, version)
    if rights.caller.may(Role.AUTHOR, name):
        return
    if task := await backend.reads.query(_find_lacking, name, version):
        why = f"version {version} of {name} doesn't have the approval {task} as it is now"
        rights.require(name, Role.AUTHOR, why=why)


def _find_lacking(queries: RunQueries, name: str, version: int) -> str:
    """Returns an approval of the newest version that `version` lacks, or ""."""
    newest, chosen = queries.workflow(name), queries.workflow(name, version)
    if newest is None or chosen is None:
        return ""
    lacking = approvals_of(newest.definition) - approvals_of(chosen.definition)
    return min((task for task, *_ in lacking), default="")
