"""`grampus console`: opens the web console in a browser that is logged in."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.options import Connect

if TYPE_CHECKING:
    from grampus.http_client.transport import Transport


def console(
    connect: Connect,
    run: Annotated[
        str | None,
        typer.Argument(
            metavar="RUN", help="Show this run: its ID, a unique prefix of it, or `last`."
        ),
    ] = None,
    metrics: Annotated[
        bool, typer.Option("--metrics", help="Show the curves and the comparison table of RUN.")
    ] = False,
    print_only: Annotated[
        bool,
        typer.Option("--print", "--no-browser", help="Print the URL instead of opening a browser."),
    ] = False,
) -> None:
    """Open the web console in your browser.

    It shows what failed and why, and lets you rerun it. The URL contains a single-use login code
    that expires after a few minutes. The login lasts up to 7 days. After `grampus login`, the
    browser is logged in as the same user.

    \b
    Examples:
      grampus console             your node, or the cluster of this machine
      grampus console last        the newest run that you started
      grampus console --server https://node1:8470,https://node2:8470 --ca ca.pem

    Without a browser, as in an SSH session, it prints the address, and how to open it on your own
    machine. For servers whose certificate only Grampus knows, it passes the browser's requests on,
    and runs until Ctrl-C.
    """
    from contextlib import closing

    from grampus.cli.console.browser import open_page
    from grampus.cli.console.links import ask_for_link, make_link, signs_links
    from grampus.cli.options import find_run
    from grampus.http_client.transport import Transport
    from grampus.sdk.client import TIMEOUT

    page = ""
    if run is not None or metrics:
        with connect() as client:
            page = f"/{'compare' if metrics else 'runs'}/{find_run(client, run or 'last').id}"
    addresses = connect.addresses()
    with closing(Transport(addresses, TIMEOUT)) as transport:
        now = _check_server(transport)
        gateways = _find_gateway(transport)
        chosen = next(each for each in addresses if each.url == transport.urls[0])

        def link(base: str, life: int) -> str:
            if signs_links(chosen):
                return make_link(base, chosen.token or "", now, life, page)
            return ask_for_link(transport, base, life, page)

        others = [each for each in addresses if each != chosen]
        open_page([chosen, *others], link, print_only, "grampus console --print", linked=gateways)


def _find_gateway(transport: Transport) -> list[str]:
    """Returns the address of the gateway of the server, as HOST:PORT, or nothing if it has none."""
    from urllib.parse import urlsplit

    import msgspec

    from grampus.errors import GrampusError

    try:
        query = {"all": "true", "stale": "true"}
        answer = transport.request("GET", "/api/v1/services", query=query)
    except GrampusError:
        return []  # There is no majority. The console opens without it.
    found = msgspec.json.decode(answer.content)["items"]
    return list(dict.fromkeys(urlsplit(each["url"]).netloc for each in found if each["url"]))


def _check_server(transport: Transport) -> int:
    """Checks that a server answers, accepts the token and has the console. Returns its wall time in
    ms. Raises GrampusError."""
    from contextlib import suppress

    from grampus.cli.console.browser import time_of
    from grampus.errors import Forbidden, Refused

    # Also a server without a majority answers this.
    with suppress(Forbidden):
        transport.request("GET", "/api/v1/runs", query={"limit": 1, "stale": "true"})
    page = transport.request("GET", "/", headers={"Accept": "text/html"})
    if not page.headers.get("Content-Type", "").startswith("text/html"):
        raise Refused(
            f"the server at {transport.urls[0]} does not have the web console: install the newest"
            " Grampus there"
        )
    return time_of(page)
