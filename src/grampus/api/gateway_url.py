"""Builds the URL at which the gateway of this server serves a service."""

from __future__ import annotations

from urllib.parse import urlsplit

from starlette.requests import Request

from grampus.api.backend import Backend, GatewayStatus
from grampus.auth.kernel_pages import KERNEL_PAGE
from grampus.domain.access.service_hosts import host_name
from grampus.domain.scalars.loopback import is_local_host
from grampus.domain.service import WORKBENCH, service_path

NO_GATEWAY = "this server has no gateway"


def service_url_for(request: Request, backend: Backend, name: str) -> tuple[str | None, str]:
    """Like `service_url`. A client that has come through a proxy gets the public address."""
    status, host = backend.gateway(), request.headers.get("host", "")
    is_proxied = "x-forwarded-for" in request.headers or host == urlsplit(backend.url or "").netloc
    gateway = _gateway_of(status, name)
    if is_proxied and gateway.public_url:
        return f"{gateway.public_url}{service_path(name)}/", gateway.problem
    if is_proxied and status.public_url and name.startswith(KERNEL_PAGE):
        return None, "behind a proxy, pages need their own host name in the setting `pages_url`"
    listener = request.scope.get("server") or ("",)
    return service_url(status, host, name, str(listener[0]))


def service_url(
    gateway: GatewayStatus, host: str, name: str, listener: str = ""
) -> tuple[str | None, str]:
    """Returns the URL of the service, or None; and why it cannot be reached, or "".

    `host`: the header `Host` of the request. The gateway has the same host name and another port.
    `listener`: the address at which the server has received the request. It is used if `host` is
    local and `listener` is not: then `grampus console` has forwarded the request of a browser from
    127.0.0.1 of another machine, which has no gateway."""
    gateway = _gateway_of(gateway, name)
    if not gateway.port:
        return None, gateway.problem or NO_GATEWAY
    scheme, at = "https" if gateway.tls else "http", host_name(host)
    if listener and is_local_host(at.strip("[]")) and not is_local_host(listener):
        at = f"[{listener}]" if ":" in listener else listener
    return f"{scheme}://{at}:{gateway.port}{service_path(name)}/", gateway.problem


def is_starting(gateway: GatewayStatus, name: str) -> bool:
    """Returns True if the service's gateway has neither started nor failed yet."""
    gateway = _gateway_of(gateway, name)
    return gateway.is_starting and not gateway.problem


def gateway_advice(gateway: GatewayStatus) -> list[str]:
    """Returns a sentence for each gateway process that has a problem."""
    return [
        f"{what} cannot be reached through this server: {status.problem}"
        for what, status in (
            ("Services", gateway),
            ("The Workbench", gateway.workbench),
            ("Kernels' web pages", gateway.pages),
        )
        if status is not None and status.problem
    ]


def _gateway_of(gateway: GatewayStatus, name: str) -> GatewayStatus:
    if name.startswith(KERNEL_PAGE):
        return gateway.pages or GatewayStatus()
    return (gateway.workbench or gateway) if name == WORKBENCH else gateway
