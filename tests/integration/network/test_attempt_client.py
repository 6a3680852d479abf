"""Attempts outlast outages, find new servers, and never lose the cluster's MLflow silently."""

import io
import os
import socket
from contextlib import ExitStack, closing
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from grampus.domain.tracking.mlflow_address import BROKEN_MLFLOW, KEY_HEADER
from grampus.errors import GrampusError, ServerUnreachable
from grampus.http_client import attempt_client
from grampus.http_client.attempt_client import AttemptClient
from grampus.http_client.contact import CONTACT_VARIABLE, ContactFile, read_contact
from grampus.sdk.dynamic import cluster_history
from grampus.sdk.models.attempt_access import task_transport
from grampus.tasks.airflow.engine.cluster import Cluster
from grampus.tasks.tracking.mlflow_runs import MlflowError
from grampus.tasks.tracking.relay.servers import Servers
from tests.integration.scripted_server import one_after_another, serving


def answer(status, **fields):
    return lambda request: request.json(status, fields)


OK = answer(200)
NO_QUORUM = answer(503, type="no-quorum")
ABSENT = answer(409, detail="experiments need MLflow", error_code="RESOURCE_CONFLICT")
BROKEN = answer(409, detail="experiments need 3.18", error_code=BROKEN_MLFLOW)


@pytest.fixture
def world(tmp_path, monkeypatch):
    """An attempt whose worker is registered, and whose only server is down. A pause takes a
    minute, and `events` says what happens after how many of them."""

    def sleep(seconds):
        world.minutes += 1
        assert world.minutes < 100
        world.events.get(world.minutes, lambda: None)()

    def serve(*answers):
        server = stack.enter_context(serving())
        server.answer = one_after_another(*answers)
        return server

    def assign(*servers):
        monkeypatch.setenv("GRAMPUS_API", ",".join(each.url for each in servers))

    contact = ContactFile(tmp_path / "contact")
    world = SimpleNamespace(minutes=0, events={}, contact=contact, serve=serve, assign=assign)
    clock = SimpleNamespace(monotonic=lambda: 60 * world.minutes, sleep=sleep)
    monkeypatch.setattr(attempt_client, "time", clock)
    monkeypatch.setattr(AttemptClient, "_last_url", "")
    monkeypatch.setattr(cluster_history, "_exit", lambda reason, code: pytest.fail(reason))
    monkeypatch.setenv("GRAMPUS_API_CREDENTIAL", "attempt.r.1.s")
    monkeypatch.setenv(CONTACT_VARIABLE, str(contact.path))
    with ExitStack() as stack, socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        world.down = SimpleNamespace(url=f"http://127.0.0.1:{unused.getsockname()[1]}")
        assign(world.down)
        contact.on_registered([world.down.url])
        stack.callback(contact.on_lost)
        yield world


def models(**options):
    with closing(task_transport()) as client:
        client.request("POST", "/", **options)


def dynamic_workflow():
    history = cluster_history.ClusterHistory(SimpleNamespace(bundle="", scratch="", source=""))
    with closing(history._transport):
        history.store(b"a")


def airflow():
    Cluster("r", Mock()).set_variable("k", "v")


def mlflow_start():
    assert Servers(os.environ).have_mlflow()


def mlflow_request():
    Servers(os.environ).ask("POST", "/", {})


def mlflow_download():
    with Servers(os.environ).download("/") as response:
        assert response.read().content == b"{}"


@pytest.mark.parametrize(
    "use", [models, dynamic_workflow, airflow, mlflow_start, mlflow_request, mlflow_download]
)
def test_a_request_outlasts_an_outage_and_finds_the_new_server(world, use, capsys):
    new = world.serve(OK)
    world.contact.on_lost()
    world.events[60] = lambda: world.contact.on_registered([new.url])
    use()
    assert [each.headers["Authorization"] for each in new.asked] == ["Bearer attempt.r.1.s"]
    assert capsys.readouterr().err.count("waiting for the cluster") == 1


@pytest.mark.parametrize("has_file", [True, False])
def test_waiting_ends_if_the_lease_would_not_end_it(world, has_file):
    if not has_file:
        world.contact.path.unlink()
    with pytest.raises(ServerUnreachable, match="connection refused"):
        models()
    assert world.minutes == 3


def test_a_client_can_choose_not_to_wait(world):
    world.contact.on_lost()
    with closing(AttemptClient(waits=False)) as client, pytest.raises(ServerUnreachable):
        client.request("GET", "/")
    assert world.minutes == 0


def test_a_worker_that_cannot_write_the_file_does_not_seem_lost(world):
    world.contact.path.with_suffix(".new").mkdir()
    world.contact.on_registered([])
    assert not read_contact(str(world.contact.path)).is_lost


@pytest.mark.parametrize(
    ("reply", "idempotent", "tries"),
    [
        *((answer(status), True, 1) for status in (400, 401, 403, 404, 409)),
        *((answer(status), True, 4) for status in (500, 504)),
        *((answer(status), False, 1) for status in (500, 504)),
        (NO_QUORUM, False, 4),
    ],
)
def test_a_request_is_repeated_only_if_that_is_safe_and_may_help(world, reply, idempotent, tries):
    world.assign(server := world.serve(reply))
    world.contact.on_registered([])
    with pytest.raises(GrampusError):
        models(idempotent=idempotent)
    assert len(server.asked) == tries


@pytest.mark.parametrize("reply", [ABSENT, BROKEN, *map(answer, (429, 502, 503, 504))])
def test_mlflow_goes_to_the_next_server_with_the_same_key_and_body(world, reply):
    world.assign(first := world.serve(reply), second := world.serve(OK))
    for _ in range(2):
        Servers(os.environ).upload("/", io.BytesIO(b"data"))
    asked = first.asked + second.asked
    assert [each.body for each in asked] == [b"data"] * 3
    assert (
        asked[0].headers[KEY_HEADER] == asked[1].headers[KEY_HEADER] != asked[2].headers[KEY_HEADER]
    )


@pytest.mark.parametrize("status", [403, 404, 409, 500])
def test_mlflows_own_errors_arrive_unchanged(world, status):
    world.assign(world.serve(answer(status, error_code="CODE", detail="no"), OK))
    with pytest.raises(MlflowError) as failed:
        mlflow_request()
    assert (failed.value.status, failed.value.code, str(failed.value)) == (status, "CODE", "no")


@pytest.mark.parametrize(
    ("servers", "expected", "minutes"),
    [
        ([[ABSENT], [OK]], "True", 0),
        ([[BROKEN], [NO_QUORUM, OK]], "True", 1),
        ([[ABSENT], [ABSENT]], "False", 0),
        ([[ABSENT], [BROKEN]], "says: experiments need 3.18", 0),
        ([[ABSENT], [NO_QUORUM]], "is unavailable", 0),
        ([[answer(500)]], "is unavailable", 3),
    ],
)
def test_only_a_cluster_without_mlflow_gives_no_reason_to_warn(world, servers, expected, minutes):
    world.assign(*(world.serve(*answers) for answers in servers))
    try:
        found = Servers(os.environ).have_mlflow()
    except MlflowError as error:
        found = error
    assert str(found).endswith(expected)
    assert world.minutes == minutes
