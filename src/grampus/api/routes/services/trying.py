"""Route with which the web console calls a model. Its page may connect only to the API."""

from __future__ import annotations

from typing import Annotated

from fastapi import Request

from grampus.api.dependencies import TheState, new_router
from grampus.api.problems import responses
from grampus.api.requests.bodies import json_body
from grampus.api.rights.rights import TheRights
from grampus.api.routes.services.services import Name, is_own
from grampus.api.schemas.services.services import ServiceTryAnswer, ServiceTryRequest
from grampus.api.service_calls import ServiceCall
from grampus.auth.endpoints import service_token
from grampus.domain.access.caller import CallerKind
from grampus.domain.access.roles import Role
from grampus.domain.service import service_path
from grampus.errors import NotFound, Overloaded, Refused
from grampus.ledger.services.queries.services import read_service

router = new_router("/api/v1", tags=["services"])

MAX_BODY_BYTES = 16 << 20
#: That is long enough for most services to wake up.
TIMEOUT_S = 120
#: Each open request holds its body in the server's memory.
MAX_OPEN = 8
_PATHS = {
    "infer": "/v2/models/{name}/infer",
    "invocations": "/invocations",
    "chat": "/v1/chat/completions",
}


@router.post(
    "/services/{name}/try",
    operation_id="tryService",
    summary="Send a request to a model service, and show its response",
    description="This is for the web console: programs call the gateway directly. The request may"
    f" have {MAX_BODY_BYTES >> 20} MiB, and the service has {TIMEOUT_S} seconds to respond.",
    responses=responses("not-found", "conflict", "too-large", "unreachable"),
)
async def try_service(
    state: TheState,
    rights: TheRights,
    request: Request,
    name: Name,
    asked: Annotated[ServiceTryRequest, json_body(MAX_BODY_BYTES)],
) -> ServiceTryAnswer:
    backend, caller = state.backend, rights.caller
    may_call = not is_own(name) and caller.may(Role.GUEST, name)
    view = await backend.reads.query(read_service, name) if may_call else None
    if view is None:
        raise NotFound(f"there is no service {name} that {caller.name} may call")
    if not view.model:
        raise Refused(f"{name} serves no model: open it instead")
    # The gateway tells the service who calls if it gets a credential that it knows. A service with
    # a host of its own doesn't accept the console's cookie.
    if caller.kind in (CallerKind.TOKEN, CallerKind.CLI, CallerKind.TASK):
        credentials = {"Authorization": request.headers["Authorization"]}
    elif caller.kind is CallerKind.BROWSER and not backend.gateway().service_domain:
        credentials = {"Cookie": "; ".join(_own_cookies(request))}
    else:
        token = service_token(state.endpoint_key, name, view.token_number)
        credentials = {"Authorization": f"Bearer {token}"}
    path = service_path(name) + _PATHS[asked.endpoint].format(name=name)
    call = ServiceCall(path, credentials, asked.body.encode(errors="replace"), TIMEOUT_S)
    if len(state.open_tries) >= MAX_OPEN:
        raise Overloaded(f"{MAX_OPEN} requests from the console are waiting for models already")
    began = backend.clock.ticks()
    state.open_tries.add(id(request))
    try:
        reply = await backend.ask_service(call)
    finally:
        state.open_tries.discard(id(request))
    return ServiceTryAnswer(
        status=reply.status,
        body=reply.body.decode(errors="replace"),
        is_cut=reply.is_cut,
        version=reply.version,
        duration_ms=backend.clock.ticks() - began,
    )


def _own_cookies(request: Request) -> list[str]:
    """Returns the cookies of Grampus, which the gateway never passes on to a service."""
    cookies = (each.strip() for each in ";".join(request.headers.getlist("cookie")).split(";"))
    return [each for each in cookies if each.startswith("grampus-") and each.isascii()]
