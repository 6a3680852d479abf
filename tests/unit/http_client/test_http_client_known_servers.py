"""Which servers a client is told of, which of them get its token, and when it tries them."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import Mock

import pytest

from grampus.api.http.server_list import server_list_header
from grampus.cli.run.visits.ssh import ServerMemory
from grampus.errors import ServerUnreachable
from grampus.http_client.address import Address
from grampus.http_client.connections import NotConnected, Response, TimedOut
from grampus.http_client.known_servers import MAX_AGE_MS, KnownServers
from grampus.http_client.transport import Transport


@pytest.mark.parametrize(
    ("ends", "host", "socket", "is_told"),
    [
        ("5000 10.0.0.1 8470", "node1:8470", "10.0.0.1", True),
        ("6000 10.0.0.1 8470", "node1:8470", "10.0.0.1", True),  # From a container.
        ("5000 10.0.0.1 8470", "10.0.0.1:8470", "172.17.0.2", True),  # Into a container.
        ("5000 127.0.0.1 8470", "localhost:8470", "127.0.0.1", True),
        ("6000 127.0.0.1 8470", "127.0.0.1:8470", "127.0.0.1", False),  # ssh -L
        ("5000 192.0.2.1 8470", "office:8470", "10.0.0.1", False),  # A router's forwarded port.
        ("5000 10.0.0.1 443", "node1", "10.0.0.1", False),  # A reverse proxy.
        ("", "10.0.0.1:8470", "10.0.0.1", False),  # curl, or an earlier release.
    ],
)
def test_only_a_direct_client_is_told(ends: str, host: str, socket: str, is_told: bool) -> None:
    headers = [(b"grampus-connection", ends.encode()), (b"host", host.encode())]
    scope = {"headers": headers, "client": ("", 5000), "server": (socket, 8470)}
    told = server_list_header(scope, lambda: ["10.0.0.1:8470", "127.0.0.1:8470"])
    assert told == ([(b"grampus-servers", b"10.0.0.1:8470,127.0.0.1:8470")] if is_told else [])


def test_a_learned_server_is_checked_against_the_same_authority() -> None:
    known = KnownServers(lambda urls: ())
    known.on_named("b:1,[::1]:2,no-port,c:x", Address("https://a:1", "secret", Path("ca")))
    urls = ("https://b:1", "https://[::1]:2")
    assert known.addresses == tuple(Address(url, "secret", Path("ca")) for url in urls)


def test_without_tls_only_local_ports_that_would_get_the_same_token_are_learned() -> None:
    tokens = {"127.0.0.1:2": "secret", "127.0.0.1:3": None, "127.0.0.1:4": "admin", "b:1": "secret"}
    known = KnownServers(lambda urls: [Address(urls[0], tokens[urls[0].removeprefix("http://")])])
    known.on_named(",".join(tokens), Address("http://127.0.0.1:1", "secret"))
    assert known.addresses == (Address("http://127.0.0.1:2", "secret"),)


class Cluster:
    """Servers named by letters, and a transport to some of them that has made one request."""

    def __init__(self, given: str, members: str) -> None:
        self.members, self.dead, self.hanging, self.now = members, "", "", 0
        self.cut_off = ""
        addresses = [Address(f"https://{name}:1", "secret") for name in given]
        self.transport = Transport(addresses, 6, known=KnownServers(lambda urls: ()))
        self.transport._connections = Mock(send=self._send)
        self.transport._clock = Mock(ticks=lambda: self.now)
        self.ask()

    def ask(self) -> list[tuple[str, float]]:
        """Returns the servers that were tried, each with its timeout."""
        self._tried: list[tuple[str, float]] = []
        self.transport.request("GET", "/")
        return self._tried

    def _send(self, address: Address, *_: object, read_timeout: float, **__: object) -> Mock:
        name = address.url.removeprefix("https://")[0]
        self._tried.append((name, read_timeout))
        if name in self.dead:
            raise NotConnected("refused")
        if name in self.hanging:
            self.now += round(read_timeout * 1000)
            raise TimedOut("timed out")
        if name in self.cut_off:
            problem = b'{"type": "urn:grampus:problem:no-quorum", "title": "", "status": 503}'
            return Mock(read=lambda: Response(503, {}, problem))
        named = ",".join(f"{each}:1" for each in self.members)
        return Mock(read=lambda: Response(200, {"Grampus-Servers": named}, b""))


def test_spares_take_no_time_from_a_given_server() -> None:
    cluster = Cluster("a", "abc")
    assert cluster.ask() == [("a", 6)]
    cluster.dead = "a"
    assert cluster.ask() == [("a", 6), ("b", 3)]
    assert cluster.ask() == [("b", 6)]


def test_a_server_without_a_majority_gives_way_to_a_spare() -> None:
    cluster = Cluster("a", "abc")
    cluster.cut_off = "a"
    assert [name for name, _ in cluster.ask()] == ["a", "b"]


def test_after_a_server_has_used_up_the_time_the_next_request_begins_with_a_spare() -> None:
    cluster = Cluster("a", "abc")
    cluster.hanging = "a"
    with pytest.raises(ServerUnreachable):
        cluster.ask()
    assert cluster.ask() == [("b", 6)]


def test_removed_servers_are_forgotten_or_tried_last_if_they_were_given() -> None:
    cluster = Cluster("ab", "abc")
    cluster.members = "ade"
    cluster.ask()
    cluster.dead = "ade"
    assert [name for name, _ in cluster.ask()] == list("adeb")


def test_a_client_that_only_reads_a_stream_asks_now_and_then_over_its_own_connections() -> None:
    cluster = Cluster("a", "ab")
    cluster.transport.known._clock = Mock(ticks=lambda: cluster.now)
    cluster.transport.known._checked_at = 0
    cluster.members = "ac"
    for cluster.now, spare in (MAX_AGE_MS, "b"), (MAX_AGE_MS + 1, "c"):
        cluster.transport.refresh_servers()
        assert cluster.transport.all_addresses()[1].url == f"https://{spare}:1"


def test_ssh_begins_with_the_servers_that_its_last_connection_has_learned_of(tmp_path) -> None:
    def connect(given: str, members: str) -> str:
        """Returns the order in which it has begun."""
        cluster, memory = Cluster(given, ""), ServerMemory(tmp_path)
        memory.recall(cluster.transport)
        order = "".join(url.removeprefix("https://")[0] for url in cluster.transport.urls)
        cluster.members = members
        cluster.ask()
        memory.save()
        return order

    cases = [("a", "ab"), ("a", "bc"), ("a", ""), ("a", "cd"), ("x", "")]
    assert [connect(*each) for each in cases] == ["a", "ab", "bca", "bca", "x"]


def test_a_removed_spare_is_forgotten_but_a_response_without_a_list_removes_none() -> None:
    cluster = Cluster("a", "abc")
    for cluster.members, left in ("abc", "abc"), ("", "abc"), ("ab", "ab"):
        cluster.ask()
        urls = [each.url for each in cluster.transport.all_addresses()]
        assert urls == [f"https://{name}:1" for name in left]
