"""The TLS settings of all connections between nodes. Movers import it, so it stays light."""

from __future__ import annotations

import ssl


def node_context(protocol: int, authority: bytes | None) -> ssl.SSLContext:
    context = ssl.SSLContext(protocol)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.options |= ssl.OP_NO_TICKET
    if protocol == ssl.PROTOCOL_TLS_CLIENT:
        context.check_hostname = False
    else:
        context.num_tickets = 0
        context.verify_mode = ssl.CERT_OPTIONAL
    if authority is not None:
        context.load_verify_locations(cadata=authority.decode("ascii"))
    return context
