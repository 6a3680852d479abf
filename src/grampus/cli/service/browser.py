"""`grampus service open`: opens the page of a service in a browser that is logged in."""

from __future__ import annotations

from typing import TYPE_CHECKING

from grampus.cli.console.service_links import (
    RELAY_PORT,
    PrintOnly,
    ask_for_link,
    gateway_at,
    open_by_server,
)
from grampus.cli.options import Connect
from grampus.cli.service.options import Name
from grampus.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from grampus.http_client.address import Address
    from grampus.http_client.transport import Transport


def open_(connect: Connect, name: Name, print_only: PrintOnly = False) -> None:
    """Open a service in your browser.

    The URL contains a single-use login code that expires after a few minutes. The login lasts 7
    days and opens only this service. If you are logged in as a user, the address is personal.
    Otherwise you can give it to a colleague.

    Without a browser, as in an SSH session, the command prints the address, and how to open it on
    your own machine."""
    open_service(connect, name, f"grampus service open {name} --no-browser", print_only)


def open_service(
    connect: Connect, name: str, command: str, print_only: bool, page: str = ""
) -> bool:
    """Opens the page of a service, also of one of Grampus itself. `command` prints its address.
    `page` is a path below that of the service. Returns True if it has served the page until a
    signal.

    Raises NotFound, and ServerUnreachable if no gateway serves it."""
    from contextlib import closing

    from grampus.cli.console.browser import open_page
    from grampus.cli.console.links import make_service_link, signs_links
    from grampus.domain.service import WORKBENCH
    from grampus.http_client.transport import Transport
    from grampus.sdk.client import TIMEOUT

    addresses = connect.addresses()
    linked = _local_pages(connect, addresses[0]) if name == WORKBENCH else []
    with closing(Transport(addresses, TIMEOUT)) as transport:
        if not signs_links(addresses[0]) or _has_own_host(transport, addresses, name):
            spare = _spare_gateways(transport, name, asked=())
            return open_by_server(transport, name, page, print_only, command, spare, linked)
        gateways, now = find_all_gateways(transport, addresses, name)
    token = gateways[0].token or ""

    def link(base: str, life: int) -> str:
        return make_service_link(base, token, now, life, name, page)

    return open_page(gateways, link, print_only, command, RELAY_PORT, linked, name == WORKBENCH)


def _local_pages(connect: Connect, server: Address) -> list[str]:
    """Returns where a node on this machine serves the pages of kernels, for `ssh -L`."""
    from urllib.parse import urlsplit

    from grampus.config import PAGES_DISTANCE

    parts = urlsplit(server.url)
    if parts.scheme != "http" or parts.port is None:
        return []
    return [f"{parts.hostname}:{connect.config().pages or parts.port + PAGES_DISTANCE}"]


def find_all_gateways(
    transport: Transport, addresses: Sequence[Address], name: str
) -> tuple[list[Address], int]:
    """Returns the gateways of a service, and the wall time of the first one in ms."""
    gateways, now = _find_gateways(transport, addresses, name)
    return [*gateways, *_spare_gateways(transport, name, asked=transport.urls)], now


def _spare_gateways(transport: Transport, name: str, asked: Sequence[str]) -> list[Address]:
    """Returns the gateways through which this process can keep the Workbench open, even of servers
    that the user hasn't named. It skips the servers at the URLs in `asked`."""
    from contextlib import closing, suppress

    from msgspec.structs import replace

    from grampus.domain.service import WORKBENCH
    from grampus.errors import GrampusError
    from grampus.http_client.transport import Transport
    from grampus.sdk.answers import ClusterInfo
    from grampus.sdk.client import TIMEOUT
    from grampus.sdk.http.documents import Documents

    known, urls = transport.address, transport.urls
    if name != WORKBENCH or known.ca is None or not known.url.startswith("https:"):
        return []
    with suppress(GrampusError):
        if len(members := Documents(transport).get("/cluster", ClusterInfo).members) > 1:
            urls = [*urls, *(f"https://{each.address}" for each in members)]
    if servers := [replace(known, url=url) for url in dict.fromkeys(urls) if url not in asked]:
        with suppress(GrampusError), closing(Transport(servers, TIMEOUT)) as others:
            return [each for each in _find_gateways(others, servers, name)[0] if each.ca]
    return []


def _has_own_host(transport: Transport, addresses: Sequence[Address], name: str) -> bool:
    """Returns True if requests would be passed on by this process, but browsers can open the
    service only at its own host. Without that, the gateway sends them there."""
    from grampus.errors import GrampusError

    try:
        return addresses[0].ca is not None and ask_for_link(transport, name)["has_own_host"]
    except GrampusError:
        return False


def _find_gateways(
    transport: Transport, addresses: Sequence[Address], name: str
) -> tuple[list[Address], int]:
    """Returns the gateways of the servers that answer, and the wall time of the first one in ms.

    One is enough, unless this process passes requests on: then it can change to another server."""
    from contextlib import closing
    from urllib.parse import urlsplit

    import msgspec

    from grampus.cli.console.browser import time_of
    from grampus.errors import GrampusError, ServerUnreachable
    from grampus.sdk.answers import ServiceInfo
    from grampus.sdk.http.naming import segment

    found: list[Address] = []
    problems: list[GrampusError] = []
    now = 0
    for address, one in zip(addresses, transport.for_each_address(2.0), strict=True):
        with closing(one):
            try:
                answer = one.request(
                    "GET", f"/api/v1/services/{segment(name)}", query={"stale": "true"}
                )
            except GrampusError as error:
                problems.append(error)
                continue
        info = msgspec.json.decode(answer.content, type=ServiceInfo)
        if info.url is None and not info.url_problem:
            raise UsageError(f"{name} has no port. For its output: grampus service logs {name}")
        if info.url is None or info.url_problem:
            text = f"{name} cannot be reached at {address.url}: {info.url_problem}"
            problems.append(ServerUnreachable(text))
            continue
        now = now or time_of(answer)
        parts = urlsplit(info.url)
        found.append(gateway_at(address, f"{parts.scheme}://{parts.netloc}"))
        if address.ca is None:
            break
    if not found:
        raise problems[0]
    return found, now
