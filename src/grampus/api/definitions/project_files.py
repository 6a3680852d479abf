"""Tells the ledger which file of which project a definition comes from."""

from __future__ import annotations

from grampus.api.backend import Backend
from grampus.ledger.deployments.commands import ApplyFromProject
from grampus.ledger.publishing.commands import Member


async def with_project(
    backend: Backend, member: Member, project: str | None, file: str
) -> Member | ApplyFromProject:
    if project is None:
        return member
    return ApplyFromProject(member.at, member.name, project, file, member)
