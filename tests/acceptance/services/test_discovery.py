"""Addresses in the keys that Grampus writes, listeners and broken locks, on real nodes."""

import json
import sys
from socket import AF_INET
from types import SimpleNamespace

import httpx
import pytest

from grampus.server.maintenance.standalone_listing import connectable_host
from tests.support.processes.cluster import site
from tests.support.processes.node import Ground, until
from tests.support.waiting import PATIENCE

SERVICE = f"""
service: files
shell: {sys.executable} -m http.server $PORT --bind 127.0.0.1
strip_path: true
"""
REPLICAS = "/grampus/services/files/"


def addresses(client, prefix):
    return [json.loads(key.value).get("address") for key in client.kv.range(prefix)]


def answers(url, token):
    try:
        return httpx.get(url, headers={"Authorization": f"Bearer {token}"}).is_success
    except httpx.TransportError:
        return False


def serve(ground, client):
    """Returns the address of a new service once it answers there, and its token."""
    client.apply(ground.write("files.yaml", SERVICE))
    # With port 0, the address follows once the gateway has chosen its port.
    (address,) = until(lambda: [each for each in addresses(client, REPLICAS) if each])
    token = client.service("files").token()
    until(lambda: answers(address, token))
    return address, token


def test_a_single_node_lists_itself_and_its_services(tmp_path):
    ground = Ground(tmp_path)
    with ground.up("--name", "old"):
        pass
    with ground.up("--name", "new"), ground.client() as client:
        (session,) = client.holders.sessions()
        assert session.keys == ["/servers/new", "/workers/default/new"]
        assert addresses(client, "/workers/") == ["127.0.0.1"]
        (api,) = addresses(client, "/servers/")
        token = (ground.data / "token").read_text().strip()
        headers = {"Authorization": f"Bearer {token}"}
        assert httpx.delete(f"{api}/api/v1/sessions/{session.id}", headers=headers).is_success
        until(lambda: addresses(client, "/servers/") == [api])
        client.kv.delete("/workers/default/new")
        until(lambda: addresses(client, "/workers/"))
        serve(ground, client)


def test_a_wildcard_is_replaced_by_an_address_of_the_machine(monkeypatch):
    found = [
        SimpleNamespace(family=AF_INET, address=a) for a in ("127.0.0.1", "169.254.0.9", "10.0.0.7")
    ]
    monkeypatch.setattr("psutil.net_if_addrs", lambda: {"eth0": found})
    assert [*map(connectable_host, ("0.0.0.0", "::", "node1"))] == ["10.0.0.7", "::1", "node1"]


@pytest.mark.raft
def test_addresses_listeners_and_a_broken_lock_through_the_death_of_the_leader(tmp_path):
    with site(tmp_path) as ground:
        ground.grow()
        ground.worker("w1")
        with ground.client(PATIENCE) as client:
            apis = [f"http://{ground.address(name)}" for name in "abc"]
            until(lambda: addresses(client, "/servers/") == apis)
            until(lambda: addresses(client, "/workers/") == ["127.0.0.1"])
            address, token = serve(ground, client)
            servers = [json.loads(key.value) for key in client.kv.range("/servers/")]
            (doomed,) = (s["name"] for s in servers if address.startswith(s["gateway"] + "/"))
            if ground.leader() != doomed:
                client.change_member(doomed, "transfer")
            until(lambda: ground.leader() == doomed)
        one, other = ground.others(doomed)
        with (
            ground.client(PATIENCE, servers=one) as client,
            ground.client(PATIENCE, servers=other) as remote,
            remote.listen("restart", name="w1"),
            remote.kv.watch(REPLICAS) as changes,
            remote.kv.lock("job", ttl=8) as first,
        ):
            (listener,) = until(lambda: client.listeners("restart", to="w1").items)
            assert (listener.name, listener.server) == ("w1", other)
            client.kv.delete(client.holders.lock("job").holder.key)
            ground.kill(doomed)
            until(lambda: ground.leader(one + other) != doomed)
            with client.kv.lock("job", PATIENCE):
                assert not first.held
            assert client.listeners("restart").silent_servers == [doomed]
            until(lambda: addresses(client, REPLICAS) != [address])
            moved = json.loads(next(changes).changes[0].value)["address"]
            assert moved != address
            until(lambda: answers(moved, token))
