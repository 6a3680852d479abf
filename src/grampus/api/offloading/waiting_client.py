"""Checks that a client waits for its large request, which can take far longer than a small one."""

from __future__ import annotations

from fastapi import Request

from grampus.api.problems import HttpProblem
from grampus.http_client.transport import LARGE_HEADER


def check_patience(request: Request) -> None:
    """Lets a client with a short timeout come back with a longer one, if it has asked for that."""
    if request.headers.get(LARGE_HEADER) == "refuse":
        text = f"this request is large: send it without {LARGE_HEADER}, and with a longer timeout"
        raise HttpProblem("overloaded", text, {LARGE_HEADER: "refused", "Retry-After": "0"})


async def check_waiting(request: Request) -> None:
    """An abandoned request would delay its own retry, or undo what its client has done since."""
    if await request.is_disconnected():
        raise HttpProblem("request-timeout", "the client has closed the connection")
