"""Reads the end of a pause from a request, and proposes the pause."""

from __future__ import annotations

from typing import Annotated

from fastapi import Query

from grampus.api.backend import Backend
from grampus.api.problems import unwrap_answer
from grampus.api.requests.author import author_name
from grampus.api.requests.time_parameters import TIME_SCHEMA, read_time
from grampus.api.schemas.base import time_text
from grampus.domain.scalars.duration import UNITS
from grampus.errors import InvalidInput, Problem
from grampus.ledger.pauses.commands import PauseUntil
from grampus.ledger.runs.apply.rows.pause_rows import Kind

_LONGEST_MS = 3_653 * UNITS["d"]

Until = Annotated[
    str | None,
    Query(
        description="When it resumes by itself. Without it, the pause has no end, even if it had"
        " one before.",
        json_schema_extra=TIME_SCHEMA,
        examples=["2026-11-21T06:00:00Z"],
    ),
]
Force = Annotated[bool, Query(description="Set `until` even if it is paused without an end.")]


def read_end(until: str, now: int) -> int:
    """Raises InvalidInput."""
    end = read_time("until", until)
    if not now < end <= now + _LONGEST_MS:
        text = "is in the past" if end <= now else "is more than ten years away"
        allowed = f"a time in the ten years after {time_text(now)}"
        raise InvalidInput([Problem(text, field="until", found=until, allowed=allowed)])
    return end


async def pause_until(backend: Backend, kind: Kind, name: str, until: str, *, force: bool) -> None:
    """Raises InvalidInput, NotFound, Refused and VersionMismatch."""
    now = backend.clock.now()
    end = read_end(until, now)
    unwrap_answer(await backend.propose(PauseUntil(now, kind, name, end, author_name(), force)))
