"""Predictions when servers are lost, and when an update changes what a model takes."""

from __future__ import annotations

import json
import socket
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from grampus.errors import InvalidInput, Overloaded
from grampus.http_client import connections, transport
from grampus.http_client.address import Address
from grampus.http_client.transport import Transport
from grampus.sdk.client import Client
from tests.integration.http_site import Site
from tests.integration.http_site import serve as site

SERVICE = "/api/v1/services/delay"
MODEL = "/v2/models/delay"


def say(site: Site, path: str, body: Any, status: int = 200) -> None:
    site.answers[path] = (status, {}, json.dumps(body).encode())


def become_server(site: Site, answer: float, gateway: str = "") -> None:
    """Makes the site answer as a server with a gateway, which may be at another URL."""
    info = {
        "name": "delay", "version": 1, "live": 1, "replicas": 1, "ready": 1, "stopped": False,
        "updating": False, "failing": False, "restarts": 0, "note": "", "workers": [],
        "applied_at": "2026-12-24T00:00:00Z", "url": f"{gateway or site.url}/services/delay/",
        "definition": {"tasks": [{"endpoint": {"repeat": True}}]},
    }  # fmt: skip
    say(site, SERVICE, info)
    say(site, f"{SERVICE}/token", {"token": "of-the-service"})
    say(
        site,
        MODEL,
        {"name": "delay", "inputs": [{"name": "X", "datatype": "FP32", "shape": [-1]}]},
    )
    output = {"name": "Y", "datatype": "FP32", "shape": [1], "data": [answer]}
    say(site, f"{MODEL}/infer", {"outputs": [output]})


@pytest.fixture
def sites(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[tuple[Site, Site]]:
    monkeypatch.setenv("GRAMPUS_STATE", str(tmp_path))
    with site() as first, site() as second:
        become_server(first, 1)
        become_server(second, 2)
        yield first, second


def ask(client: Client, timeout: float = 5) -> float:
    return float(client.models.predict("delay", {"X": [1]}, timeout=timeout)["Y"][0])


def test_another_server_is_asked_when_one_is_gone(sites: tuple[Site, Site]) -> None:
    first, second = sites
    with Client([first.url, second.url], token="of-the-api") as client:
        assert ask(client) == 1
        first.server_close()
        first.shutdown()
        assert [ask(client) for _ in range(3)] == [2, 2, 2]
    asked = [seen for seen in second.seen if seen.path.startswith("/v2")]
    assert {seen.header("Authorization")[0] for seen in asked} == {"Bearer of-the-service"}
    assert asked[-1].header("Grampus-Deadline") == ["5000"]


def test_another_server_is_asked_when_a_gateway_stands_still(
    sites: tuple[Site, Site], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connections, "FIRST_QUESTION_S", 0.1)
    monkeypatch.setattr(connections, "HEALTH_TIMEOUT_S", 0.2)
    first, second = sites
    # The kernel accepts connections for a process that was stopped.
    with socket.create_server(("127.0.0.1", 0)) as still:
        become_server(first, 1, f"http://127.0.0.1:{still.getsockname()[1]}")
        with Client([first.url, second.url], token="of-the-api") as client:
            # It would take an hour to wait for the first one.
            assert [ask(client, 3600) for _ in range(3)] == [2, 2, 2]


def test_a_large_body_is_not_sent_to_a_server_that_stands_still(
    sites: tuple[Site, Site], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connections, "HEALTH_TIMEOUT_S", 0.2)
    monkeypatch.setattr(transport, "UPLOAD_TIMEOUT_S", 3600)
    with socket.create_server(("127.0.0.1", 0)) as still:
        urls = f"http://127.0.0.1:{still.getsockname()[1]}", sites[1].url
        with closing(Transport([Address(url, None) for url in urls], 3600)) as servers:
            # More than the buffers of a connection take.
            assert servers.request("PUT", "/part", content=bytes(32 << 20)).content == b"ok"


def test_a_slow_model_keeps_its_request(
    sites: tuple[Site, Site], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connections, "FIRST_QUESTION_S", 0.1)
    monkeypatch.setattr(connections, "HEALTH_TIMEOUT_S", 20)
    first, second = sites
    with Client([first.url, second.url], token="of-the-api") as client:
        first.delays[f"{MODEL}/infer"] = 0.5
        assert ask(client, 60) == 1
    assert any(seen.path == "/healthz" for seen in first.seen)
    assert not any(seen.path.endswith("/infer") for seen in second.seen)


def test_an_update_changes_what_the_model_takes(sites: tuple[Site, Site]) -> None:
    first, _ = sites
    with Client(first.url, token="of-the-api") as client:
        assert ask(client) == 1
        say(first, f"{MODEL}/infer", {"error": "the model takes X INT64 [-1]"}, 400)
        say(first, MODEL, {"inputs": [{"name": "X", "datatype": "INT64", "shape": [-1]}]})
        first.seen.clear()
        with pytest.raises(InvalidInput, match="the model takes X INT64"):
            ask(client)
        sent = [seen.body for seen in first.seen if seen.path.endswith("/infer")]
        assert [b'"FP32"' in sent[0], b'"INT64"' in sent[1], len(sent)] == [True, True, 2]


def test_no_replica_answers(sites: tuple[Site, Site]) -> None:
    first, _ = sites
    with Client(first.url, token="of-the-api") as client:
        first.answers[MODEL] = (503, {"Retry-After": "60"}, b'{"error": "The service is stopped"}')
        with pytest.raises(Overloaded, match="The service is stopped"):
            ask(client)
