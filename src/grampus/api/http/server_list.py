"""Names the cluster's servers to a client that has reached this one directly.

A client behind a proxy or a forwarded port gets no list, because the same addresses may lead to
other machines where it runs. `http_client/known_servers.py` is the client's side.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from starlette.types import Scope

from grampus.api.headers import header_of
from grampus.domain.scalars.loopback import is_local_host

#: Header of a request: the port of the client's socket, and the IP address and port that it is
#: connected to, separated by spaces.
CONNECTION = b"grampus-connection"
SERVERS = b"grampus-servers"


def server_list_header(
    scope: Scope, list_servers: Callable[[], Sequence[str]]
) -> list[tuple[bytes, bytes]]:
    """`list_servers` returns HOST:PORT of the API of each member."""
    ends = header_of(scope, CONNECTION).split()
    if len(ends) != 3 or not (servers := list_servers()):
        return []
    own_port, host, port = ends
    client, server = scope.get("client") or ("", 0), scope.get("server") or ("", 0)
    # `ssh -L` may use the same address at both ends, but it opens a connection of its own.
    if is_local_host(host) and own_port != str(client[1]):
        return []
    # A server in a container doesn't listen at the address that it advertises.
    is_direct = (host, port) == (server[0], str(server[1])) or header_of(scope, b"host") in servers
    return [(SERVERS, ",".join(servers).encode())] if is_direct else []
