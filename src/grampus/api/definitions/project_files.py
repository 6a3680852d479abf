"""Tells the ledger which file of which project a definition comes from."""

from __future__ import annotations

from grampus.api.backend import Backend
from grampus.ledger.apply_versions import GUARD_VERSION
from grampus.ledger.deployments.commands import ApplyFromProject
from grampus.ledger.publishing.commands import Member
from grampus.ledger.runs.queries.queries import RunQueries


async def guards_projects(backend: Backend) -> bool:
    return await backend.reads.query(RunQueries.has_version, GUARD_VERSION)


async def with_project(
    backend: Backend, member: Member, project: str | None, file: str
) -> Member | ApplyFromProject:
    if project is None or not await guards_projects(backend):
        return member
    return ApplyFromProject(member.at, member.name, project, file, member)
