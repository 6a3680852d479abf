"""The archive of diagnostics has limits, no secrets, and the reason for each missing node."""

import asyncio
import json
import threading
from types import SimpleNamespace

import pytest

from grampus.auth import endpoints
from grampus.config import load_config
from grampus.errors import Refused
from grampus.processes import self_description
from grampus.protocol import Diagnostics, GetDiagnostics, Left
from grampus.sdk.answers import DiagnosedNode
from grampus.server.diagnostics import questions
from grampus.server.diagnostics.archive import Outcome, pack
from grampus.server.diagnostics.questions import Node, ask_all
from grampus.server.diagnostics.redaction import Redaction
from tests.support.manual.monitoring import unpack

SECRET = "q7" * 20


@pytest.mark.parametrize(
    "text",
    [
        "the token grampus_abcdefghijkl_{}",
        "grampus-join.plain.abcdefghijkl.{}",
        "POST /hooks/grampus_hook_{}",
        "Authorization: Bearer {}",
        "postgresql://etl:{}@db/orders",
        "https://{}@git.example.org/repo",
        "https://bucket.example.org/a?X-Amz-Signature={}&b=1",
        "psql --password {}",
        "AWS_SECRET_ACCESS_KEY={}",
        "-----BEGIN EC PRIVATE KEY-----\n{}\n-----END EC PRIVATE KEY-----",
        "the stored value plankton-soup",
    ],
)
def test_no_file_contains_a_secret(text):
    text = f"before {text.format(SECRET)} after"
    answer = Diagnostics({"why": text}, [{"value": [text]}], text, text)
    outcomes = [
        Outcome(DiagnosedNode(role="worker", name="w"), answer),
        Outcome(DiagnosedNode(role="worker", name="x", problem=text)),
    ]
    files = unpack(pack(outcomes, {"cluster.json": {"advice": (text,)}}, ["plankton-soup"], 0))
    assert len(files) == 6
    for name, content in files.items():
        found = [word for word in ("before", SECRET, "plankton", "after") if word in content]
        assert found == ["before", "after"], name
    assert json.loads(files["worker-w/status.json"])["why"] == files["worker-w/node.log"]


def test_the_tokens_of_services_and_attempts_are_masked():
    key = endpoints.endpoint_key(SECRET)
    attempt = endpoints.attempt_credential("r1", 7, endpoints.attempt_secret(key, "r1", 7))
    text = f"{endpoints.service_token(key, 'shop', 1)} and '{attempt}'"
    assert Redaction([]).text(text) == "shop.1.*** and 'attempt.r1.7.***'"


def test_ordinary_lines_stay():
    text = "unknown token abcdefghijkl at https://a:8470/api\nuse --token-file FILE, grampus_raft\n"
    assert Redaction([SECRET]).text(text) == text


async def full(limit):
    return Diagnostics({}, [], "x" * limit)


@pytest.mark.parametrize(
    ("timeout", "why"), [("NODE_TIMEOUT_S", "did not respond"), ("TOTAL_TIMEOUT_S", "--node hangs")]
)
def test_a_node_that_fails_costs_only_its_own_answer(monkeypatch, timeout, why):
    async def hangs(limit):
        await asyncio.Event().wait()

    async def refuses(limit):
        raise Refused("too old")

    async def floods(limit):
        return await full(2 * limit)

    async def errs(limit):
        return Left()

    monkeypatch.setattr(questions, timeout, 0.01)
    nodes = [Node("worker", ask.__name__, ask) for ask in (hangs, refuses, floods, errs, full)]
    *missing, good = asyncio.run(ask_all(nodes))
    for outcome, text in zip(missing, (why, "too old", "too large", "unexpected"), strict=True):
        assert text in outcome.node.problem
        assert outcome.answer is None
    assert good.answer.log


def test_a_thousand_workers_share_the_room_for_logs():
    nodes = [Node("server", "s", full), *(Node("worker", f"w{n}", full) for n in range(1000))]
    server, *workers = [len(each.answer.log) for each in asyncio.run(ask_all(nodes))]
    assert server == 1 << 20
    assert 15 << 20 < sum(workers) <= 16 << 20


@pytest.mark.raft
@pytest.mark.parametrize(
    ("leader", "connected", "why"),
    [(0, True, "there is none"), (2, False, "not connected: refused")],
)
def test_a_leader_that_cannot_answer_is_not_asked(leader, connected, why):
    from grampus.errors import GrampusError
    from grampus.server.diagnostics.other_servers import OtherServers

    peers = SimpleNamespace(
        is_connected=lambda id: connected, last_error=lambda id: "refused",
    )  # fmt: skip
    others = OtherServers(SimpleNamespace(leader_id=leader), peers)
    with pytest.raises(GrampusError, match=why):
        asyncio.run(others.ask_leader(GetDiagnostics(100, 1)))


def test_a_node_describes_itself_even_if_its_disk_hangs(tmp_path, monkeypatch):
    config = load_config({"data": tmp_path}, {"HOME": str(tmp_path)})
    (tmp_path / "worker").mkdir()
    (tmp_path / "worker/warden.log").write_text("early\n" * 100 + "late\n")
    responds = threading.Event()

    async def scenario():
        monkeypatch.setattr(self_description, "DISK_TIMEOUT_S", 600)
        assert (await self_description.describe_node(config, 56)).warden_log == "early\nlate\n"
        monkeypatch.setattr(self_description, "DISK_TIMEOUT_S", 0.01)
        monkeypatch.setattr("shutil.disk_usage", lambda path: responds.wait())
        try:
            return await self_description.describe_node(config, 56)
        finally:
            responds.set()

    described = asyncio.run(scenario())
    assert "did not respond" in described.status["disk_problem"]
    assert described.settings[0]["value"] == str(tmp_path)
