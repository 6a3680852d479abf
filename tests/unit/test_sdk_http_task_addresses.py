"""Which credential a client in a task uses."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from grampus.config import load_config
from grampus.errors import ServerUnreachable
from grampus.http_client.connections import ConnectionPool, NotConnected
from grampus.sdk.client import Client
from grampus.sdk.http.discovery import publish, withdraw

OWN = "http://127.0.0.1:9"


@pytest.mark.parametrize(
    ("variables", "arguments", "used"),
    [
        ({}, {}, "task.r.1.s"),
        ({"GRAMPUS_SERVER": "http://localhost:9"}, {}, "task.r.1.s"),
        ({"GRAMPUS_API_CREDENTIAL": "attempt.r.1.s"}, {}, "of the node"),
        ({"GRAMPUS_TOKEN": "given"}, {}, "given"),
        ({}, {"token": "given"}, "given"),
        ({"GRAMPUS_SERVER": "https://other.example:1"}, {}, None),
    ],
)
def test_a_task_acts_as_itself_once_there_are_users(
    variables: dict[str, str],
    arguments: dict[str, str],
    used: str | None,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    task = {"GRAMPUS_API": OWN, "GRAMPUS_API_CREDENTIAL": "task.r.1.s"}
    for name, value in {**task, "GRAMPUS_STATE": str(tmp_path), **variables}.items():
        monkeypatch.setenv(name, value)
    publish(tmp_path, OWN, "of the node", os.getpid())
    tokens = []
    monkeypatch.setattr(
        "grampus.sdk.client.Transport", lambda found, *more: tokens.append(found[0].token)
    )
    try:
        Client(config=load_config({}), **arguments)
    finally:
        withdraw(tmp_path, OWN, os.getpid())
    assert tokens == [used]


@pytest.mark.parametrize(("token", "used"), [(None, "task.r.2.s"), ("given", "given")])
def test_a_client_that_outlives_its_attempt_acts_as_the_running_one(
    token: str | None, used: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent = set()

    def send(pool, address, method, target, content, headers, **options):
        sent.add(headers["Authorization"])
        raise NotConnected("refused")

    monkeypatch.setattr(ConnectionPool, "send", send)
    monkeypatch.setenv("GRAMPUS_STATE", str(tmp_path))
    monkeypatch.setenv("GRAMPUS_API", OWN)
    monkeypatch.setenv("GRAMPUS_API_CREDENTIAL", "task.r.1.s")
    with Client(OWN, token, timeout=0.1) as client:
        monkeypatch.setenv("GRAMPUS_API_CREDENTIAL", "task.r.2.s")
        with pytest.raises(ServerUnreachable):
            client.workers()
    assert sent == {f"Bearer {used}"}
