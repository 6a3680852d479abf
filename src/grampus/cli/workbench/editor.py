"""`grampus workbench --editor`: prints the address at which an editor finds a Jupyter server."""

from __future__ import annotations

import secrets
from collections.abc import Sequence
from contextlib import closing

from grampus.cli.access.common import local_time
from grampus.cli.console.browser import make_reachable
from grampus.cli.options import Connect
from grampus.cli.output import note
from grampus.cli.service.browser import find_all_gateways
from grampus.domain.access.people import FOR_EDITORS
from grampus.domain.service import WORKBENCH, service_path
from grampus.http_client.transport import Transport
from grampus.sdk.client import TIMEOUT

#: No other command takes this port, so the address that an editor has saved keeps working.
RELAY_PORT = 8484


def serve_editor(connect: Connect, expires: str) -> None:
    """If editors don't know the cluster's certificate authority, this runs until a signal."""
    addresses = connect.addresses()
    with closing(Transport(addresses, TIMEOUT)) as transport:
        gateways, _ = find_all_gateways(transport, addresses, WORKBENCH)
    with connect() as client:
        name = f"editor-{secrets.token_hex(3)}"
        made = client.tokens.create(name, expires=expires, only=[FOR_EDITORS])

    def show(base: str, more: Sequence[str]) -> None:
        note("give your editor this address as an existing Jupyter server:")
        print(f"{base}{service_path(WORKBENCH)}/?token={made.token}", flush=True)
        note(f"anyone who has it can run cells as you until {local_time(made.expires)}")
        note(f"to revoke it: grampus token revoke {name}")

    make_reachable(gateways, show, RELAY_PORT)
