"""FastAPI dependencies that routes share: the backend, the notifier, the metrics, the read barrier.

Rule: every dependency is `async`, even if it awaits nothing. FastAPI runs a plain function on a
thread, and that takes longer than the function itself.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Annotated, cast

from fastapi import Depends, Query, Request

from grampus.api.backend import Backend
from grampus.api.directory import Directory
from grampus.api.logins.password_checks import PasswordChecks
from grampus.api.logins.single_sign_on import SingleSignOn
from grampus.api.metrics.metrics import Metrics
from grampus.api.open_watches import OpenWatches
from grampus.api.options.misplaced_options import OptionsRoute
from grampus.api.options.query_parameters import check_query_parameters
from grampus.api.refused_deliveries import RefusedDeliveries
from grampus.api.rights.rights import check_route
from grampus.api.router import Router
from grampus.api.run_notifier import RunNotifier
from grampus.api.shared_answer import SharedAnswer
from grampus.api.stale_header import mark_stale
from grampus.auth.login import LoginChecker
from grampus.auth.node_token import NodeToken
from grampus.domain.access.caller import Caller
from grampus.domain.access.visible import Visible
from grampus.ledger.datasets.wait_cycles import Waiter


@dataclass(frozen=True, slots=True)
class AppState:
    backend: Backend
    notifier: RunNotifier
    metrics: Metrics
    logins: LoginChecker
    #: Name of the cookie with one half of a login.
    cookie: str
    node_token: NodeToken
    #: Users, grants and tokens.
    access: Directory
    passwords: PasswordChecks = field(default_factory=PasswordChecks)
    sso: SingleSignOn = field(default_factory=SingleSignOn)
    #: One object per request that waits for a lock.
    waiting: set[object] = field(default_factory=set)
    watches: OpenWatches = field(default_factory=OpenWatches)
    #: One object per request that searches logs.
    log_searches: set[object] = field(default_factory=set)
    #: The runs for which the requests of tasks are waiting.
    awaited_runs: dict[Waiter, list[str]] = field(default_factory=dict)
    #: The deliveries that wait for a read barrier before they are refused.
    doubted: set[int] = field(default_factory=set)
    refusals: RefusedDeliveries = field(default_factory=RefusedDeliveries)
    #: The `id` of each request from the console that waits for a model.
    open_tries: set[int] = field(default_factory=set)
    #: The bytes received so far of each event that is being received, by the `id` of its request.
    receiving: dict[int, int] = field(default_factory=dict)
    #: The encoded answer of `GET /overview` for each set of patterns, the last used one last.
    overviews: dict[Visible, SharedAnswer[bytes]] = field(default_factory=dict)

    def __reduce__(self) -> tuple[object, ...]:
        """A work process gets only these parts."""
        return SimpleNamespace, (), {"backend": self.backend, "access": self.access}

    @property
    def endpoint_key(self) -> bytes:
        """See `auth.endpoints.endpoint_key`."""
        return self.node_token.endpoint_key


def _shared(request: Request) -> AppState:
    return cast(AppState, request.app.state.shared)


async def get_state(request: Request) -> AppState:
    return _shared(request)


async def get_backend(request: Request) -> Backend:
    return _shared(request).backend


def caller_of(request: Request) -> Caller:
    """Returns who has sent the request. Paths that need no credential have no caller."""
    return cast(Caller, request.scope["caller"])


async def get_caller(request: Request) -> Caller:
    return caller_of(request)


async def check_request(request: Request) -> None:
    """Checks the caller's rights, and then the query. Each further dependency would cost time."""
    check_route(request)
    await check_query_parameters(request)


def new_router(
    prefix: str, *dependencies: Callable[..., Awaitable[object]], tags: Sequence[str] = ()
) -> Router:
    """Returns a router whose routes check rights and query, then await `dependencies`.

    `create_app` takes over its routes as they are. With `include_router` and dependencies of the
    application, each application would build all routes again, which takes its first request 0.4
    seconds."""
    needed = [Depends(each) for each in (check_request, *dependencies)]
    return Router(OptionsRoute, prefix=prefix, dependencies=needed, tags=[*tags])


async def wait_until_current(
    request: Request,
    stale: Annotated[
        bool,
        Query(
            description="Read from this server only, which also works without a majority. The"
            " response may be out of date, and has the `Grampus-Stale` header. By default, a read"
            " includes every write that was acknowledged before it."
        ),
    ] = False,
) -> bool:
    """Waits for a read barrier, unless `stale` is set. Returns `stale`. Raises NoQuorum."""
    backend = _shared(request).backend
    if stale:
        mark_stale(request, backend)
    else:
        await backend.barrier()
    return stale


#: True if the client accepts outdated data.
Stale = Annotated[bool, Depends(wait_until_current)]
#: Clients that accept outdated data say so with every read.
IgnoredStale = Annotated[
    bool, Query(description="Has no effect, because this route never needs a majority.")
]
TheState = Annotated[AppState, Depends(get_state)]
TheCaller = Annotated[Caller, Depends(get_caller)]
TheBackend = Annotated[Backend, Depends(get_backend)]
