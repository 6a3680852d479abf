"""Opens a page behind the gateway with a link that a server makes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, TypedDict

import typer

if TYPE_CHECKING:
    from collections.abc import Sequence

    from grampus.http_client.address import Address
    from grampus.http_client.transport import Transport

#: Local port at which this process passes requests on if the browser does not know the certificate
#: authority of the cluster. `grampus console` uses the port before it.
RELAY_PORT = 8481
#: The same for the Workbench of a user. It must not share its origin with the pages of services.
WORKBENCH_RELAY_PORT = 8482
PrintOnly = Annotated[
    bool, typer.Option("--no-browser", help="Print the URL instead of opening a browser.")
]


class Link(TypedDict):
    url: str
    has_own_host: bool


def ask_for_link(transport: Transport, name: str, page: str = "", life: int = 60_000) -> Link:
    from grampus.domain.service import service_path
    from grampus.sdk.http.documents import Documents
    from grampus.sdk.http.naming import segment

    body = {"page": f"{service_path(name)}/{page}", "expires_in": life // 1000}
    return Documents(transport).post(f"/services/{segment(name)}/link", Link, body)


def open_by_server(
    transport: Transport,
    name: str,
    page: str,
    print_only: bool,
    command: str,
    spare: Sequence[Address] = (),
    linked: Sequence[str] = (),
) -> bool:
    """Opens a link that a server makes. Returns True if it has served the page until a signal.
    The `spare` gateways take over if that server is lost. For `linked`, see `open_page`."""
    from urllib.parse import urlsplit

    from msgspec.structs import replace

    from grampus.auth.kernel_pages import KERNEL_PAGE
    from grampus.cli.console.browser import open_page
    from grampus.cli.console.relay import PAGES_PORT
    from grampus.cli.output import note
    from grampus.domain.service import WORKBENCH

    first = ask_for_link(transport, name)
    origin = "{}://{}".format(*urlsplit(first["url"])[:2])
    (server, _), *_ = transport.each_address(0)
    gateway = (
        replace(server, url=origin, ca=None)
        if first["has_own_host"]
        else gateway_at(server, origin)
    )

    if gateway.ca is not None and urlsplit(first["url"]).path != "/login":
        note(
            "an API token can't log your browser in. If the page doesn't open, run `grampus login`"
            " and try again without the token"
        )

    def link(base: str, life: int) -> str:
        parts = urlsplit(ask_for_link(transport, name, page, life)["url"])
        return f"{base}{parts.path}?{parts.query}".removesuffix("?")

    port = WORKBENCH_RELAY_PORT if name == WORKBENCH else RELAY_PORT
    if name.startswith(KERNEL_PAGE):
        port = PAGES_PORT
    gateways = [gateway, *(each for each in spare if each.url != gateway.url)]
    return open_page(gateways, link, print_only, command, port, linked, port != RELAY_PORT)


def gateway_at(server: Address, origin: str) -> Address:
    """Returns the gateway's address. One without a port is a proxy's, which browsers can open."""
    from urllib.parse import urlsplit

    from msgspec.structs import replace

    return replace(server, url=origin, ca=server.ca if urlsplit(origin).port else None)
