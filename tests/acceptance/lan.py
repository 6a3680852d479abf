"""Machines, as far as the network goes: each is a namespace, and all are on one bridge. Beyond
loopback a cluster has TLS."""

from __future__ import annotations

import os
import secrets
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest

from grampus.config import load_config
from grampus.sdk.client import Client
from tests.acceptance.cluster import Site
from tests.acceptance.node import PATIENCE, Node

PORT = 8470
#: A network for tests (RFC 2544) that is nobody's.
NET = "198.18"


def ip(*arguments: str) -> None:
    done = subprocess.run(["ip", *arguments], capture_output=True, text=True)
    assert done.returncode == 0, (arguments, done.stderr)


def _switch_on(link: str) -> None:
    """The link gets no IPv6 address. The first command fails on a machine without IPv6."""
    subprocess.run(["ip", "link", "set", link, "addrgenmode", "none"], capture_output=True)
    ip("link", "set", link, "up")


class Lan:
    """A bridge, and a namespace for each machine with a cable to it. Host .1 is this machine."""

    def __init__(self, machines: str) -> None:
        self._mark = secrets.token_hex(2)
        routes = subprocess.run(["ip", "route"], capture_output=True, text=True).stdout
        third = secrets.choice([n for n in range(250) if f"{NET}.{n}.0/" not in routes])
        self.host = f"{NET}.{third}.1"
        self._cuts: list[tuple[str, str]] = []
        self.bridge = f"gb{self._mark}"
        self.hosts = {name: f"{NET}.{third}.{10 + at}" for at, name in enumerate(machines)}
        ip("link", "add", self.bridge, "type", "bridge")
        _switch_on(self.bridge)
        # Routes stand in for an address. Whenever this machine gains or loses an address, the
        # browsers of other tests abort their requests with ERR_NETWORK_CHANGED.
        ip("route", "add", "local", self.host, "dev", self.bridge)
        ip("route", "add", f"{NET}.{third}.0/24", "dev", self.bridge, "src", self.host)
        for name, host in self.hosts.items():
            space, cable = self.space(name), self._cable(name)
            ip("netns", "add", space)
            ip("link", "add", cable, "type", "veth", "peer", "name", "eth0", "netns", space)
            ip("link", "set", cable, "master", self.bridge)
            _switch_on(cable)
            ip("-n", space, "addr", "add", f"{host}/24", "dev", "eth0")
            ip("-n", space, "link", "set", "eth0", "up")
            ip("-n", space, "link", "set", "lo", "up")

    def space(self, name: str) -> str:
        return f"grampus-{self._mark}-{name}"

    def _cable(self, name: str) -> str:
        return f"gv{self._mark}{name}"

    def pull(self, name: str) -> None:
        """Nothing comes or goes, and nobody is told."""
        ip("link", "set", self._cable(name), "down")

    def plug(self, name: str) -> None:
        ip("link", "set", self._cable(name), "up")

    def limit(self, name: str, mbit: int) -> None:
        """Sets the rate of a machine's link, in each direction."""
        rule = ["root", "tbf", "rate", f"{mbit}mbit", "burst", "128k", "latency", "50ms"]
        for where, link in (([], self._cable(name)), (["-n", self.space(name)], "eth0")):
            subprocess.run(["tc", *where, "qdisc", "replace", "dev", link, *rule], check=True)

    def traffic(self, name: str) -> int:
        """Returns the bytes that a machine has sent and received."""
        counters = Path("/sys/class/net", self._cable(name), "statistics")
        return sum(int((counters / each).read_text()) for each in ("rx_bytes", "tx_bytes"))

    def cut(self, one: str, other: str) -> None:
        """These two send their packets for each other to a hardware address that nobody has."""
        for by, to in ((one, other), (other, one)):
            entry = (self.hosts[to], "lladdr", "02:00:00:00:00:01", "nud", "permanent")
            ip("-n", self.space(by), "neigh", "replace", *entry, "dev", "eth0")
            self._cuts.append((by, to))

    def mend(self) -> None:
        """Undoes every `cut`."""
        while self._cuts:
            by, to = self._cuts.pop()
            ip("-n", self.space(by), "neigh", "del", self.hosts[to], "dev", "eth0")

    def part(self, apart: bool) -> None:
        """No machine reaches another one; this one reaches all of them."""
        for name in self.hosts:
            cable = self._cable(name)
            ip("link", "set", cable, "type", "bridge_slave", "isolated", "on" if apart else "off")

    def close(self) -> None:
        for name in self.hosts:
            subprocess.run(["ip", "netns", "del", self.space(name)], capture_output=True)
        subprocess.run(["ip", "link", "del", self.bridge], capture_output=True)


class Machines(Site):
    """Servers and workers on machines of a Lan."""

    def __init__(self, folder: Path, lan: Lan, servers: str) -> None:
        super().__init__(folder, servers)
        self.lan = lan

    def address(self, name: str) -> str:
        return f"{self.lan.hosts[name]}:{PORT}"

    def client(self, timeout: float = 10.0, *, servers: str = "", stale: bool = False) -> Client:
        names = servers or "".join(self.ports)
        folder = next(
            path for name in self.ports if (path := self.folder_of(name)).joinpath("token").exists()
        )
        flags = {
            "server": ",".join(f"https://{self.address(name)}" for name in names),
            "token_file": str(folder / "token"),
            "ca": str(folder / "tls" / "ca.pem"),
        }
        return Client(config=load_config(flags, environ=self.env), timeout=timeout, stale=stale)

    def launch(self, name: str, *options: str, folder: Path | None = None, log: str = "") -> Node:
        command = [
            "ip", "netns", "exec", self.lan.space(name), *self.program(name), "server", "start",
            "--data", str(self.folder_of(name)), "--name", name, "--listen", self.address(name),
            *options,
        ]  # fmt: skip
        node = self.servers[name] = Node(self, command, log=f"{name}.log")
        return node

    def ready(self, name: str) -> None:
        self.servers[name].ready(2 * PATIENCE, pattern=rf"ready https://{self.address(name)}\n")

    def grow(self, names: str = "abc") -> None:
        self.launch(names[0], "--init")
        self.ready(names[0])
        for name in names[1:]:
            self.join(name, names[0])
        for name in names[1:]:
            self.ready(name)
        self.settled(len(names))

    def launch_worker(self, name: str, *options: str, prefix: Sequence[str] = ()) -> Node:
        inside = ["ip", "netns", "exec", self.lan.space(name), *prefix]
        return super().launch_worker(name, *options, prefix=inside)


@contextmanager
def machines(
    folder: Path, servers: str = "abc", workers: str = "", kind: Callable[..., Machines] = Machines
) -> Iterator[Machines]:
    """Each letter is a machine. Skips the test where no namespaces can be made."""
    if os.geteuid():
        pytest.skip("only root can make network namespaces")
    try:
        lan = Lan(servers + workers)
    except (AssertionError, FileNotFoundError) as error:
        pytest.skip(f"no network namespace can be made here: {error}")
    try:
        made = kind(folder, lan, servers)
        try:
            yield made
        finally:
            made.end()
    finally:
        lan.close()
