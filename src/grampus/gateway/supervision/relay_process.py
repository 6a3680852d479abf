"""Runs the relay of a worker, through which gateways on other machines reach its endpoints.

A relay is the program of the gateway with another table. It starts when the worker has its first
endpoint.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Mapping
from pathlib import Path

from grampus.gateway.messages import Certificate, Ports, Renewed, Start, ToGateway
from grampus.gateway.supervision.supervisor import ProcessSupervisor
from grampus.system.socket_handover import RELAY_CALLBACKS, connected_to, send_socket

#: Range of ports for relays. By default a relay listens at the first free one, or at any other port
#: if none is free.
FIRST_PORT, LAST_PORT = 8473, 8499
#: The default ports of kernels' pages and the Workbench. A server here may open them later.
SERVER_PORTS = (8478, 8479)


class RelayProcess:
    def __init__(
        self,
        folder: Path,
        host: str,
        name: str,
        read_certificate: Callable[[], Certificate | None],
        port: int | None = None,
    ) -> None:
        """`folder` is the data folder of the worker, `host` the address at which it listens, and
        `name` the host name or address to which gateways connect. `read_certificate` returns the
        certificate of the worker; None if the cluster has no TLS. `port` is the only port that the
        relay may use; 0 is any, and None the range of ports for relays."""
        usual = (each for each in range(FIRST_PORT, LAST_PORT + 1) if each not in SERVER_PORTS)
        ports = [*usual, 0] if port is None else [port]
        self._name = name
        self._folder = folder.absolute()
        self._read_certificate = read_certificate
        self._ports: dict[str, int] = {}
        self._needed = asyncio.Event()
        #: Called when `address` has changed.
        self.on_address: Callable[[], None] = lambda: None
        self._supervisor = ProcessSupervisor(
            "relay", folder, host, ports, self._greet,
            advice="free it, or choose another with the setting `relay`",
            on_listening=lambda: self.on_address(),
        )  # fmt: skip

    @property
    def address(self) -> str:
        """HOST:PORT to which gateways connect; "" until the relay listens."""
        port = self._supervisor.served_port
        host = f"[{self._name}]" if ":" in self._name else self._name
        return f"{host}:{port}" if port else ""

    def set_ports(self, ports: Mapping[str, int]) -> None:
        """Replaces the table. `ports` has the port of each live attempt by its secret."""
        if ports != self._ports:
            self._ports = dict(ports)
            self._supervisor.send(Ports(self._ports))
            if ports:
                self._needed.set()

    def adopt(self, sock: socket.socket) -> None:
        """Gives the relay a connection to a gateway. Raises OSError."""
        with connected_to(self._folder, RELAY_CALLBACKS) as channel:
            send_socket(channel, sock)

    def renew_certificate(self) -> None:
        """Uses the new certificate of the worker for later connections."""
        certificate = self._read_certificate()
        if certificate is not None:
            self._supervisor.send(Renewed((certificate,)))

    def leave_behind(self) -> None:
        """Lets the relay continue after `run` is cancelled. The next worker process with this data
        folder takes it over."""
        self._supervisor.is_left_behind = True

    async def run(self) -> None:
        """Runs until it is cancelled."""
        await self._needed.wait()
        await self._supervisor.run()

    def _greet(self) -> list[ToGateway]:
        certificate = self._read_certificate()
        certificates = () if certificate is None else (certificate,)
        return [Start(certificates=certificates, folder=str(self._folder)), Ports(self._ports)]
