"""Messages by which a server collects what each node knows about itself."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Annotated, Any

from msgspec import Meta, Struct

#: Limit of `GetDiagnostics.limit`.
MAX_LOG_BYTES = 1 << 20


class GetDiagnostics(Struct, frozen=True, array_like=True, tag="ask-diagnostics"):
    """Answered by Diagnostics."""

    #: Size of all logs in the answer together, in bytes.
    limit: Annotated[int, Meta(ge=0, le=MAX_LOG_BYTES)]
    #: The session of the worker that the leader should ask; 0 for the server itself.
    session: int = 0


class Diagnostics(Struct, frozen=True, array_like=True, tag="diagnostics"):
    """A node's description of itself. Secrets in it aren't masked yet."""

    status: dict[str, Any]
    settings: list[dict[str, Any]]
    log: str
    warden_log: str = ""


#: Describes this node, within `GetDiagnostics.limit`.
Describe = Callable[[int], Awaitable[Diagnostics]]
