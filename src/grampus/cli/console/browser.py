"""Opens a page of a server in the user's browser, or prints its address with how to open it."""

from __future__ import annotations

import asyncio
import os
import signal
import webbrowser
from collections.abc import Callable, Sequence
from email.utils import parsedate_to_datetime
from urllib.parse import urlsplit

from grampus.auth.login import CODE_LIFE_MS, PRINTED_CODE_LIFE_MS
from grampus.cli.console.links import has_browser, is_remote
from grampus.cli.console.relay import HOST, PAGES_PORT, PORT, Relay, port_of
from grampus.cli.output import note, stdout_to_stderr
from grampus.clock import SystemClock
from grampus.http_client.address import Address
from grampus.http_client.connections import Response
from grampus.system.portable import IS_WINDOWS

#: Returns the address of the page at the server with this URL, with a new code that is valid for
#: this many ms.
MakeLink = Callable[[str, int], str]
#: Gets the URL of a server or its relay, and the relay's other addresses as HOST:PORT.
Show = Callable[[str, Sequence[str]], None]


def time_of(answer: Response) -> int:
    """Returns the wall time in ms at which a server has answered. Codes are made for its clock,
    because that of this machine may differ."""
    date = answer.headers.get("Date")
    return round(parsedate_to_datetime(date).timestamp() * 1000) if date else SystemClock().now()


def open_page(
    addresses: Sequence[Address],
    link: MakeLink,
    print_only: bool,
    command: str,
    port: int = PORT,
    linked: Sequence[str] = (),
    has_pages: bool = False,
) -> bool:
    """Opens the page at the first of `addresses`. `command` prints its address. `linked` are
    further servers, as HOST:PORT, to which links of the page lead. With `has_pages`, they also
    lead to the pages of kernels.

    If the browser does not know the certificate authority of the servers, this process passes its
    requests on, from `port` if that is free, and runs until SIGINT or SIGTERM. Then it returns
    True."""

    def show(base: str, more: Sequence[str]) -> None:
        _show(base, link, print_only, command, [*linked, *more])

    return make_reachable(addresses, show, port, has_pages)


def make_reachable(
    addresses: Sequence[Address], show: Show, port: int, has_pages: bool = False
) -> bool:
    """Shows where programs of this machine reach the servers. Returns True if that was a relay in
    this process, which a signal has stopped."""
    parts = urlsplit(addresses[0].url)
    # An address with a path belongs to a proxy, whose certificate browsers know.
    if addresses[0].ca is not None and parts.scheme == "https" and not parts.path:
        asyncio.run(_relay(addresses, show, port, has_pages))
        return True
    show(addresses[0].url, ())
    return False


async def _relay(addresses: Sequence[Address], show: Show, port: int, has_pages: bool) -> None:
    """Passes the requests of a browser on until SIGINT or SIGTERM."""
    stopped = asyncio.Event()
    for number in () if IS_WINDOWS else (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, stopped.set)
    relay = Relay(addresses)
    listeners = [await relay.start_pages()] if has_pages else []
    if port != PAGES_PORT:
        listeners.insert(0, await relay.start(port))
    first, *more = (f"{HOST}:{port_of(each)}" for each in listeners)
    # On a thread, because it may wait for the browser, whose requests are served meanwhile.
    await asyncio.to_thread(show, f"http://{first}", more)
    note(f"the address works while this command runs: it connects to {addresses[0].url}")
    note("stop it with Ctrl-C")
    await stopped.wait()
    # Do not wait for the connections: a browser keeps them open.
    for listener in listeners:
        listener.close()


def _show(base: str, link: MakeLink, print_only: bool, command: str, linked: Sequence[str]) -> None:
    if has_browser(os.environ) and not print_only:
        address = link(base, CODE_LIFE_MS)
        with stdout_to_stderr():
            is_open = webbrowser.open(address)
        if is_open:
            note(f"opened {base} in your browser. If no page appears: {command}")
            return
    where = "open this address"
    if is_remote(os.environ) and base.startswith("http:"):
        ports = [f"-L {at.rpartition(':')[2]}:{at}" for at in (urlsplit(base).netloc, *linked)]
        note("run this on your own machine, where HOST is the name by which you log in here:")
        note(f"  ssh {' '.join(ports)} HOST")
        where = "then open this address there"
    note(f"{where}, within {PRINTED_CODE_LIFE_MS // 60_000} minutes:")
    print(link(base, PRINTED_CODE_LIFE_MS), flush=True)
