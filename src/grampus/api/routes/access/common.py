"""Checks names, patterns and grants in requests, and proposes the commands about users."""

from __future__ import annotations

from collections.abc import Iterable

from fastapi import Request

from grampus.api.dependencies import AppState
from grampus.api.problems import unknown_name, unwrap_answer
from grampus.api.schemas.access import GrantAnswer
from grampus.domain.access.people import Person
from grampus.domain.access.roles import EVERYTHING, Grant, Role
from grampus.domain.access.table import AccessTable
from grampus.domain.definition.workflow_pattern import is_workflow_pattern
from grampus.domain.scalars.suggestions import did_you_mean, few_suggestions
from grampus.errors import InvalidInput, NotFound, Problem
from grampus.ledger.commands import Command

_PATTERNS = "one name, the beginning of names such as etl_*, or * for all"


async def change(state: AppState, command: Command) -> AccessTable:
    """Proposes a command, and returns a table that contains its effect."""
    unwrap_answer(await state.backend.propose(command))
    await state.backend.barrier()
    return await state.access.table()


def find_person(table: AccessTable, name: str) -> Person:
    """Raises NotFound."""
    if name not in table.people:
        raise NotFound(f"there is no user {name}{did_you_mean(name, table.people)}")
    return table.people[name]


def invalid(field: str, message: str, found: str, allowed: str | None = None) -> InvalidInput:
    return InvalidInput([Problem(message, field=field, found=repr(found[:100]), allowed=allowed)])


def check_pattern(pattern: str, field: str = "pattern") -> str:
    """Returns the pattern. Raises InvalidInput."""
    if not is_workflow_pattern(pattern):
        raise invalid(field, "not a pattern of names", pattern, _PATTERNS)
    return pattern


def read_grant(role: str, pattern: str, field: str = "pattern") -> Grant:
    """Raises InvalidInput."""
    if role == Role.ADMIN and pattern != EVERYTHING:
        text = "an admin may do everything: leave the pattern out, or use the role author"
        raise invalid(field, text, pattern)
    return Grant(Role(role), check_pattern(pattern, field))


def check_operations(request: Request, names: Iterable[str], field: str) -> None:
    """Raises InvalidInput for operation IDs that the API does not have."""
    known = [id for route in request.app.routes if (id := getattr(route, "operation_id", None))]
    allowed = "the values of operationId in /api/v1/openapi.json"
    with few_suggestions():
        problems = [
            Problem(unknown_name(name, known, "operation").message, field=field, allowed=allowed)
            for name in names
            if name not in known
        ]
    if problems:
        raise InvalidInput(problems)


def grant_answers(grants: Iterable[Grant]) -> list[GrantAnswer]:
    return [GrantAnswer.of(each, role=each.role.value) for each in grants]
