"""Small rules of the API that need no node."""

from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from grampus.api.backend import GatewayStatus
from grampus.api.deployments import differences
from grampus.api.gateway_url import is_starting, service_url_for
from grampus.api.identity.targets import target_of
from grampus.api.notes import note_access
from grampus.api.routes import cluster
from grampus.api.routes.runs import starts
from grampus.api.routes.workflows import trials
from grampus.api.run_notifier import RunNotifier
from grampus.api.schemas.cluster import TokenRequest
from grampus.api.schemas.runs.runs import StartRequest, TrialRequest
from grampus.domain.access.visible import ALL_NAMES
from grampus.domain.service import WORKBENCH, service_path
from grampus.domain.workflow import Notebook, Task, Workflow
from grampus.errors import InvalidInput
from grampus.ledger.alerts.commands import MuteAlerts
from grampus.ledger.bucket.commands import UnsetBucket
from grampus.ledger.quotas.commands import SetQuota
from tests.support.looped import looped

DAY = 86_400_000


@pytest.mark.parametrize(
    ("asked", "life"),
    [
        ({"life": 7 * DAY}, 7 * DAY),
        ({"life": 7 * DAY + 1}, None),
        ({"role": "worker"}, 3_600_000),
        ({"role": "worker", "reusable": True}, 3650 * DAY),
        ({"role": "worker", "reusable": True, "life": 8 * DAY}, 8 * DAY),
        ({"role": "worker", "reusable": True, "name": "w"}, None),
        ({"role": "server", "reusable": True}, None),
    ],
)
@looped
async def test_how_long_a_join_token_lives(asked, life):
    backend = AsyncMock()
    backend.cluster.make_token.return_value = "token", 0
    with nullcontext() if life else pytest.raises(InvalidInput):
        await cluster.make_token(backend, TokenRequest(**asked))
        assert backend.cluster.make_token.await_args.args[2] == life


def test_requests_that_start_other_runs_have_other_hashes():
    options = [{}, {"fresh": True}, {"like": "a"}, {"like": "b"}, {"like": "a", "first": "t"}]
    runs = [StartRequest(workflow="w").model_copy(update=each) for each in options]
    tried = [TrialRequest(definition={}).model_copy(update=each) for each in options]
    hashes = {*map(starts.request_hash, runs)}
    hashes |= {trials.request_hash(Workflow("w", ()), each) for each in tried}
    assert len(hashes) == 10


def test_drivers_do_not_count_as_streams():
    notifier = RunNotifier()
    with notifier.watch("r"):
        with notifier.watch("r", is_stream=False):
            assert notifier.streams == 1
        assert notifier.streams == 1


@pytest.mark.parametrize(
    ("headers", "public_url", "expected"),
    [
        ({"host": "node:1"}, "https://apps", "http://node:2"),
        ({"host": "node:1", "x-forwarded-for": "a"}, "https://apps", "https://apps"),
        ({"host": "public"}, "https://apps", "https://apps"),
        ({"host": "public"}, None, "http://public:2"),
    ],
)
def test_only_clients_of_a_proxy_get_the_public_address(headers, public_url, expected):
    backend = Mock(url="https://public/x", gateway=lambda: GatewayStatus(2, public_url=public_url))
    url, _ = service_url_for(Mock(headers=headers, scope={}), backend, "s")
    assert url == f"{expected}{service_path('s')}/"


def test_a_gateway_that_has_failed_is_not_waited_for():
    failed = GatewayStatus(is_starting=True, problem="the port is taken")
    gateway = GatewayStatus(is_starting=True, workbench=failed)
    assert (is_starting(gateway, "s"), is_starting(gateway, WORKBENCH)) == (True, False)


@pytest.mark.parametrize(
    ("path", "text", "expected"),
    [
        ("a.yaml", "# first\nworkflow: a", True),
        ("a.YML", '{"service": "a"}', True),
        ("a.yaml", "service:  # of another tool\n  port: 1", False),
        ("a.yaml", "jobs:\n  workflow: a", False),
        ("a.txt", "workflow: a", False),
    ],
)
def test_which_files_a_plan_does_not_show_because_they_may_have_passwords(path, text, expected):
    assert differences._declares_workflow(path, text) == expected


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        (SetQuota(0, "ml_*", 4, 0, None), "ml_* slots=4 gpus=0"),
        (MuteAlerts(0, "etl", 0, "ada"), "etl unmuted"),
        (MuteAlerts(0, "etl", 1000, "ada"), "etl until 1970-01-01T00:00:01.000Z"),
        (UnsetBucket(0, True), "bucket abandoned"),
        (UnsetBucket(0, False), "bucket"),
    ],
)
def test_the_audit_log_says_what_was_changed(command, expected):
    assert target_of(command) == expected


def test_an_older_version_needs_rights_on_the_private_notes_that_the_newest_lacks(monkeypatch):
    def running(*paths):
        return Workflow("w", tuple(Task(f"t{n}", Notebook(path=x)) for n, x in enumerate(paths)))

    monkeypatch.setattr(note_access, "has_users", lambda queries: True)
    older = SimpleNamespace(definition=running("home/ada/a", "home/ada/b", "shared/c"))
    newest = SimpleNamespace(definition=running("home/ada/b"))
    queries = Mock(workflow=lambda name, version=None, visible=None: older if version else newest)
    assert note_access._find_unpublished_notes(queries, "w", 1, ALL_NAMES) == ["home/ada/a"]
