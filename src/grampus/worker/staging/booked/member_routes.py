"""Finds the members of a gang whose machines this one can't connect to.

A framework would take a connection to its port for that of a member. So the probe goes to another
port of the members' range, and a refusal shows that packets get through, unless a firewall has sent
it.
"""

from __future__ import annotations

import asyncio
import errno
import socket
import struct
from collections.abc import Callable, Sequence

from grampus.domain.training.gangs import FIRST_PORT, LAST_PORT, member_address, split_address
from grampus.rpc.dialer import describe

#: Seconds before each round of probes, and for one probe.
PAUSE_S, PROBE_S = 5.0, 8.0
#: So many rounds in a row have to fail.
ROUNDS = 2
#: A member probes the first one, and so many after itself.
NEIGHBORS = 8
_NO_ROUTE = errno.EHOSTUNREACH, errno.ENETUNREACH, errno.EHOSTDOWN, errno.EACCES
#: The level and number of IP_RECVERR and IPV6_RECVERR, with which a socket keeps ICMP errors.
_KEEP_ERRORS = {
    socket.AF_INET: (socket.IPPROTO_IP, 11),
    socket.AF_INET6: (socket.IPPROTO_IPV6, 25),
}


async def report_unreached(members: Sequence[str], rank: int, tell: Callable[[str], None]) -> None:
    """Probes until all have answered once. `tell` gets what is wrong, and "" at the end."""
    own, _ = split_address(members[rank])
    ranks = {0, *((rank + 1 + step) % len(members) for step in range(NEIGHBORS))}
    left = sorted(each for each in ranks if split_address(members[each])[0] != own)
    rounds = 0
    while left:
        await asyncio.sleep(PAUSE_S)
        found = await asyncio.gather(*(probe(members[each]) for each in left))
        problems = {each: why for each, why in zip(left, found, strict=True) if why}
        left, rounds = list(problems), rounds + 1
        if left and rounds >= ROUNDS:
            more = f", nor to {len(left) - 1} more" if left[1:] else ""
            tell(
                f"member {rank} can't connect to member {left[0]} at {members[left[0]]}"
                f" ({problems[left[0]]}){more}. Allow all traffic between their workers, or start"
                " them with an `--address` that the others can reach"
            )
    tell("")


async def probe(member: str) -> str:
    """Returns why the machine of a member can't be reached, or ""."""
    host, port = split_address(member)
    far = member_address(host, port - FIRST_PORT + (LAST_PORT - FIRST_PORT) // 2)
    try:
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as sock:
            sock.setblocking(False)
            # In case something does listen there, the handshake is reset instead of completed.
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_DEFER_ACCEPT, 1)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            sock.setsockopt(*_KEEP_ERRORS[sock.family], 1)
            try:
                async with asyncio.timeout(PROBE_S):
                    await asyncio.get_running_loop().sock_connect(sock, split_address(far))
            except ConnectionRefusedError:
                return "connection refused by a firewall" if _has_icmp_error(sock) else ""
    except TimeoutError:
        return "no response"
    except OSError as error:
        return describe(error) if error.errno in _NO_ROUTE else ""
    except UnicodeError:
        return "that is no host name"
    return ""


def _has_icmp_error(sock: socket.socket) -> bool:
    """A closed port answers with a reset, whereas a firewall's `reject` sends ICMP by default."""
    try:
        sock.recv(1, socket.MSG_ERRQUEUE)
    except BlockingIOError:
        return False
    return True
