"""Route that makes a link, with which a browser opens one service as the caller."""

from __future__ import annotations

from typing import Annotated
from urllib.parse import urlencode, urlsplit

from fastapi import Request

from grampus.api.dependencies import TheState, new_router
from grampus.api.gateway_url import service_url_for
from grampus.api.problems import responses
from grampus.api.requests.bodies import json_body
from grampus.api.rights.rights import TheRights
from grampus.api.routes.services.services import Name, is_own
from grampus.api.schemas.services.services import (
    ServiceAddressAnswer,
    ServiceLinkAnswer,
    ServiceLinkRequest,
)
from grampus.auth.kernel_pages import KERNEL_PAGE
from grampus.auth.login import ID_BYTES
from grampus.auth.tickets import link_scope
from grampus.domain.access.caller import NODE_USER, CallerKind
from grampus.domain.access.roles import Role
from grampus.domain.access.service_hosts import service_host
from grampus.domain.service import WORKBENCH, service_path
from grampus.errors import NotFound, Refused
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.services.queries.services import read_service

router = new_router("/api/v1", tags=["services"])

#: Other credentials make no codes, because a login could outlast them or do more than they can.
_MAKE_CODES = (CallerKind.NODE, CallerKind.BROWSER, CallerKind.CLI)


@router.get(
    "/services/{name}/address",
    operation_id="getServiceAddress",
    summary="Show where to call a service",
    description="The gateway at this address accepts the same personal or task token as the API.",
    responses=responses("not-found", "conflict"),
)
async def get_address(
    state: TheState, rights: TheRights, request: Request, name: Name
) -> ServiceAddressAnswer:
    backend, caller = state.backend, rights.caller
    may_call = not is_own(name) and caller.may(Role.GUEST, name)
    workflow = await backend.reads.query(RunQueries.workflow, name) if may_call else None
    if workflow is None or workflow.definition.service is None:
        raise NotFound(f"there is no service {name} that {caller.name} may call")
    url, problem = service_url_for(request, backend, name)
    if url is None or problem:
        raise Refused(f"{name} cannot be reached at this server: {problem}")
    endpoint = workflow.definition.tasks[0].endpoint
    return ServiceAddressAnswer(url=url, repeat=endpoint is not None and endpoint.repeat)


@router.post(
    "/services/{name}/link",
    operation_id="createServiceLink",
    summary="Create a link that opens a service in a browser",
    description="The link has a code that logs one browser in to this service, as the caller. That"
    " login ends with the caller's. With an API token, the link has no code.",
    responses=responses("not-found", "conflict"),
)
async def create_link(
    state: TheState,
    rights: TheRights,
    request: Request,
    name: Name,
    body: Annotated[ServiceLinkRequest, json_body()],
) -> ServiceLinkAnswer:
    backend, caller = state.backend, rights.caller
    if name == WORKBENCH:
        rights.require(None, Role.VIEWER)
    may_open = name == WORKBENCH or caller.may(Role.GUEST, name)
    owner, is_page = backend.opened_ports.owner_of(name), name.startswith(KERNEL_PAGE)
    is_own_port = owner == (caller.user or NODE_USER) or (owner and is_page and caller.is_admin)
    exists = may_open and await backend.reads.query(read_service, name) is not None
    if not (exists or is_own_port):
        raise NotFound(f"there is no service {name} that {caller.name} may open")
    if is_page and caller.kind not in _MAKE_CODES:
        raise Refused(
            "an API token can't log your browser in to a kernel's page: run `grampus login`, and"
            " try again without the token"
        )
    gateway = backend.gateway()
    url, problem = service_url_for(request, backend, name)
    if url is None or problem:
        raise Refused(f"{name} cannot be reached at this server: {problem}")
    parts, domain = urlsplit(url), None if name == WORKBENCH or is_page else gateway.service_domain
    port = f":{parts.port}" if parts.port else ""
    host = service_host(name, domain) + port if domain else parts.netloc
    home = f"{service_path(name)}/"
    target = body.page if body.page.startswith(home) else home
    if caller.kind in _MAKE_CODES:
        code = state.logins.make_service_code(
            link_scope(name, caller.token), backend.clock.now(), backend.entropy(ID_BYTES),
            body.expires_in * 1000,
        )  # fmt: skip
        target = f"/login?{urlencode({'code': code, 'next': target})}"
    return ServiceLinkAnswer(url=f"{parts.scheme}://{host}{target}", has_own_host=bool(domain))
