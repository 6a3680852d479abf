"""Routes that reserve groups of workers."""

from __future__ import annotations

from typing import Annotated

from fastapi import Query

from grampus.api.backend import Backend
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.offloading.offload import offload_query
from grampus.api.problems import WRITES, responses, unwrap_answer
from grampus.api.requests.author import TheAuthor
from grampus.api.requests.bodies import json_body
from grampus.api.rights.rights import TheRights
from grampus.api.routes.workbench.notebook_server import move_notebook_server
from grampus.api.schemas.reservations import (
    Group,
    Pattern,
    ReservationAnswer,
    ReservationList,
    ReservationRequest,
    ReservationsMade,
)
from grampus.domain.access.reservations import WORKBENCH_GROUP, Reservation, added, remaining
from grampus.domain.access.roles import EVERYTHING
from grampus.domain.definition.workflow_pattern import is_workflow_pattern
from grampus.domain.service import WORKBENCH
from grampus.domain.workflow import DEFAULT_GROUP
from grampus.errors import InvalidInput, Problem, Refused
from grampus.ledger.access.queries import has_users
from grampus.ledger.reservations.commands import ReserveGroups, UnreserveGroups
from grampus.ledger.reservations.queries import is_cluster, list_misplaced, list_reservations
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.story import listed

router = new_router("/api/v1", wait_until_current, tags=["workers"])


@router.get("/reservations", operation_id="listReservations", summary="List reserved worker groups")
async def get_reservations(backend: TheBackend, rights: TheRights) -> ReservationList:
    found = await backend.reads.query(list_reservations)
    visible = (each for each in found if rights.visible.is_affected_by(each.pattern))
    return ReservationList(items=[ReservationAnswer.of(each) for each in visible])


@router.post(
    "/reservations",
    operation_id="reserveGroups",
    summary="Reserve worker groups for patterns",
    description="Only these patterns run in the groups, and they run nowhere else. Refused while a"
    " workflow, service, run or worker contradicts this.",
    responses=responses(*WRITES, "conflict"),
)
async def reserve_groups(
    backend: TheBackend, author: TheAuthor, asked: Annotated[ReservationRequest, json_body()]
) -> ReservationsMade:
    groups, patterns = tuple(asked.groups), tuple(asked.patterns)
    _check(groups, patterns)
    if not await backend.reads.query(is_cluster):
        raise Refused(
            "reserved groups need a cluster, where each worker has its own key. One server is"
            " enough: stop this node, and run `grampus server start --init` with its data folder"
        )
    before = await backend.reads.query(list_reservations)
    await _refuse_misplaced(
        backend,
        [*before, *added(before, groups, patterns)],
        f"First apply everything that matches {listed(list(patterns))} with `group: {groups[0]}`,"
        " and everything else with another group, and without the datasets that match",
    )
    unwrap_answer(
        await backend.propose(ReserveGroups(backend.clock.now(), groups, patterns, author))
    )
    await move_notebook_server(backend)
    reserved = await backend.reads.query(list_reservations)
    items = [ReservationAnswer.of(each) for each in reserved if each.group in groups]
    return ReservationsMade(items=items, notices=await _notices(backend, groups, reserved))


def _check(groups: tuple[str, ...], patterns: tuple[str, ...]) -> None:
    """Raises InvalidInput."""
    if DEFAULT_GROUP in groups:
        text = "the default group cannot be reserved. Start the team's workers with --group NAME"
        raise InvalidInput([Problem(text, field="groups")])
    for pattern in () if (groups, patterns) == ((WORKBENCH_GROUP,), (WORKBENCH,)) else patterns:
        if pattern == EVERYTHING or not is_workflow_pattern(pattern):
            allowed = "a name, or the beginning of names, such as hr_*"
            problem = Problem("cannot be used", None, None, "patterns", repr(pattern), allowed)
            raise InvalidInput([problem])


async def _refuse_misplaced(backend: Backend, reserved: list[Reservation], advice: str) -> None:
    if names := await offload_query(backend, list_misplaced, reserved):
        raise Refused(f"{listed(names, 10)} could no longer run. {advice}")


async def _notices(
    backend: Backend, groups: tuple[str, ...], reserved: list[Reservation]
) -> list[str]:
    workers = await backend.reads.query(RunQueries.workers)
    notices = [
        f"{group} has no worker yet. Start one as a system user of its own, with --group {group}"
        f" and a token from: grampus cluster token --role worker --group {group}"
        for group in groups
        if not any(each.group == group and each.state == "LIVE" for each in workers)
    ]
    if not await backend.reads.query(has_users):
        notices.append("Without users, everybody can publish under any name: grampus user add")
    if all(each.pattern != WORKBENCH for each in reserved):
        notices.append(
            "Notebook servers run in the default group, so notes are private from people, but not"
            f" from code in that group. To change that: grampus worker reserve {WORKBENCH_GROUP}"
        )
    return notices


@router.delete(
    "/reservations",
    operation_id="unreserveGroups",
    summary="End reservations of worker groups",
    responses=responses(*WRITES, "not-found", "conflict"),
)
async def unreserve_groups(
    backend: TheBackend,
    author: TheAuthor,
    group: Annotated[list[Group], Query(min_length=1, max_length=20, description="Repeatable.")],
    pattern: Annotated[
        list[Pattern], Query(max_length=20, description="Repeatable. Default: all of the groups.")
    ] = [],  # noqa: B006
) -> None:
    left = remaining(await backend.reads.query(list_reservations), group, pattern)
    advice = "Change their `group` first, or end the rest of the reservation in the same command"
    await _refuse_misplaced(backend, left, advice)
    command = UnreserveGroups(backend.clock.now(), tuple(group), tuple(pattern), author)
    unwrap_answer(await backend.propose(command))
    await move_notebook_server(backend)
