"""Tells the ledger which file of which project a definition comes from, and whether somebody only
wants to start it."""

from __future__ import annotations

from typing import Annotated

from fastapi import Header

from grampus.api.backend import Backend
from grampus.domain.definition.origin import STARTED_FROM_HEADER
from grampus.ledger.apply_versions import PRODUCTION_VERSION
from grampus.ledger.deployments.commands import ApplyFromProject, ApplyToStart
from grampus.ledger.publishing.commands import Member
from grampus.ledger.runs.queries.queries import RunQueries

Located = Member | ApplyFromProject | ApplyToStart
StartedFrom = Annotated[
    str | None,
    Header(
        alias=STARTED_FROM_HEADER,
        max_length=64,
        description="Identifies the folder of a file that is published only to be started. It then"
        " replaces only a version that was published with the same value.",
    ),
]


async def with_project(
    backend: Backend,
    member: Member,
    project: str | None,
    file: str,
    started_from: str | None = None,
) -> Located:
    at, name = member.at, member.name
    located = member if project is None else ApplyFromProject(at, name, project, file, member)
    if not started_from:
        return located
    is_known = await backend.reads.query(RunQueries.has_version, PRODUCTION_VERSION)
    return ApplyToStart(at, name, started_from, located) if is_known else located
