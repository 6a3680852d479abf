"""Tests the search of logs across runs with the real API. Logs arrive whole, as from a copy."""

from __future__ import annotations

import asyncio
import json
import re
from pathlib import Path

import pytest

from grampus.api.logs import search
from grampus.api.routes.runs import log_search
from grampus.api.schemas.base import time_text
from grampus.clock import SystemClock
from grampus.domain.run import AttemptState
from grampus.domain.run_warnings import MISSING_OUTPUT
from grampus.errors import NotFound, ServerUnreachable
from grampus.ledger.run_warnings.commands import AnnotateAttempt
from grampus.ledger.runs.views import AttemptView
from grampus.protocol import LogChunk
from grampus.protocol.transfers import FoundLines
from grampus.sdk.client import Client
from tests.integration import api_node
from tests.integration.cli_etl import ETL, Loaded, load_fails, play
from tests.integration.cli_node import caller, found

SEARCH = "/api/v1/logs:search"


@pytest.fixture
def node(tmp_path, monkeypatch):
    with found(tmp_path, monkeypatch) as node:
        yield node


@pytest.fixture
def client(node):
    with Client() as client:
        client.apply_loaded(Loaded(ETL))
        yield client


@pytest.fixture
def logs(client, capsys):
    return lambda *arguments: caller(capsys)("run", "logs", *arguments)


def without_times(out):
    return re.sub(r"(?m)^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d ", "", out).splitlines()


def test_matches_of_all_attempts_come_newest_first(node, client, logs, monkeypatch):
    old, new = play(node, client), play(node, client, load_fails)
    wanted = [
        f"etl {new} load/2 | ValueError: no rows",
        f"etl {new} load/1 | ValueError: no rows",
        f"etl {new} extract/1 | extract was here",
        *(f"etl {old} {task}/1 | {task} was here" for task in ("report", "load", "extract")),
    ]
    node.logs[new, "load", 1, "stderr"] = node.logs[new, "load", 2, "stderr"] = (
        b"x" * 100 + b"\nValueError: no rows"
    )
    whole = logs("--workflow", "etl", "--since", "7d", "--grep", "r")
    assert (whole[0], without_times(whole[1])) == (0, wanted)
    assert re.fullmatch(r"found 6 lines in 30\d B of logs from 2 runs\n", whole[2])
    for name, value in (("_RUNS", 1), ("_ATTEMPTS", 1), ("PAGE_S", 0), ("MAX_PIECE_BYTES", 30)):
        monkeypatch.setattr(search, name, value)
        assert logs("--grep", "r") == whole
    assert len(list(client.search_logs("r"))) > 6
    _, out, err = logs("--grep", "r", "--limit", "2")
    assert without_times(out) == wanted[:2]
    assert err == "stopped after 2 lines: to search the rest, raise --limit\n"
    assert logs("--grep", "r", "--limit", "6") == whole
    first = json.loads(logs("--grep", "rows", "-o", "json")[1].splitlines()[0])
    assert first | {"started": ""} == {
        "run": new, "workflow": "etl", "task": "load", "attempt": 2, "stream": "stderr",
        "started": "", "offset": 116, "text": "ValueError: no rows",
    }  # fmt: skip


def test_the_search_says_what_it_has_not_searched(node, client, logs):
    run = play(node, client, load_fails)
    assert logs("--grep", "absent")[2].startswith("found no lines in ")
    for other in (("--workflow", "other"), ("--until", "1h"), ("--since", "2999-01-01")):
        assert logs("--grep", "e", *other) == (0, "", "no runs match, so nothing was searched\n")
    play(node, client, load_fails)
    node.silent = ["s3"]
    code, out, err = logs("--grep", "e")
    assert (code, out) == (3, "")
    assert "not fully searched, because w1 and server s3 do not respond:\n" in err
    assert " extract/1\n  and 3 more\n" in err
    assert run not in err


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        ((), "name a run"),
        (("--workflow", "etl"), "with --grep TEXT"),
        (("--grep", "x", "-f"), "--follow only works with a run ID"),
        (("last", "--grep", "x", "--since", "7d"), "--since is for a search of many runs"),
        (("--grep", "x", "--since", "soon"), "not a time"),
    ],
)
def test_options_that_do_not_fit_are_refused(capsys, arguments, text):
    code, _, err = caller(capsys)("run", "logs", *arguments)
    assert code == 2
    assert text in err


def test_pages_have_limits_and_name_logs_that_cannot_be_read(tmp_path: Path, monkeypatch) -> None:
    async def scenario(node, client):
        async def page(**query):
            return (await client.get(SEARCH, params={"grep": "hit", **query})).json()

        await node.apply(api_node.shell("w", "a", "silent"))
        await node.staff()
        run = await node.start("w")
        await node.begin(run, 0)
        await node.finish(await node.begin(run, 1))
        node.shelf.piece = 1000
        node.shelf.write("a", b"hit 1\nhit \xff\nmiss\nhit 3")
        first = await page(limit=2)
        assert [each["text"] for each in first["items"]] == ["hit 1", "hit \ufffd"]
        rest = await page(cursor=first["next"])
        assert [each["text"] for each in rest["items"]] == ["hit 3"]
        assert (rest["runs"], rest["next"], rest["unsearched"]) == (0, None, [])
        node.shelf.logs["a", 1, "stdout"].begins = 6
        assert "too long" in (await page())["unsearched"][0]["reason"]
        monkeypatch.setattr(search, "PAGE_STEPS", 3)
        for node.shelf.fault, is_temporary in (
            (NotFound("x"), False),
            (ServerUnreachable("x"), True),
        ):
            (log,) = (await page())["unsearched"]
            assert (log["task"], log["is_temporary"]) == ("a", is_temporary)
        assert (await page(cursor="cDEuMg"))["status"] == 422

    api_node.play_live(tmp_path, scenario)


def test_since_covers_whatever_was_running_then(tmp_path: Path) -> None:
    async def scenario(node, client):
        async def tasks_since(at):
            query = {"grep": "hit", "since": time_text(at)}
            page = (await client.get(SEARCH, params=query)).json()
            return sorted(each["task"] for each in page["items"])

        await node.apply(api_node.shell("w", "early", "long"))
        await node.staff()
        run = await node.start("w")
        await node.finish(await node.begin(run, 0), stdout=4)
        long = await node.begin(run, 1)
        for task in ("early", "long"):
            node.shelf.write(task, b"hit\n")
        before = SystemClock().now() - 1000
        assert await tasks_since(before) == ["early", "long"]
        assert await tasks_since(before + 7_200_000) == ["long"]
        await node.finish(long, stdout=4)
        assert await tasks_since(before + 7_200_000) == []

    api_node.play_live(tmp_path, scenario)


def test_output_that_a_worker_could_not_store_is_named(tmp_path: Path) -> None:
    async def scenario(node, client):
        await node.apply(api_node.shell("w", "full", "fine"))
        await node.staff()
        run = await node.start("w")
        for index, warning in enumerate([f"{MISSING_OUTPUT}: the disk is full", "something else"]):
            n = await node.begin(run, index)
            await node.proposer.propose(AnnotateAttempt(1, node.session, n, (warning,), ""))
            await node.finish(n)
        (log,) = (await client.get(f"{SEARCH}?grep=x")).json()["unsearched"]
        assert (log["task"], log["is_temporary"]) == ("full", False)
        assert "could not store all of the output" in log["reason"]

    api_node.play_live(tmp_path, scenario)


def test_output_that_is_masked_before_the_end_is_known_is_named(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(search, "search_piece", lambda *_: FoundLines([], 0, True, is_masking=True))
    monkeypatch.setattr(search, "FINAL_WAIT_S", 0.01)

    async def scenario(node, client):
        await node.apply(api_node.shell("w", "a"))
        await node.staff()
        await node.begin(await node.start("w"), 0)
        log = (await client.get(f"{SEARCH}?grep=x")).json()["unsearched"][0]
        assert ("still masking" in log["reason"], log["is_temporary"]) == (True, True)

    api_node.play_live(tmp_path, scenario)


def test_a_search_waits_for_the_masking(tmp_path, monkeypatch) -> None:
    pieces = [FoundLines([], 0, True, is_masking=True), FoundLines([(0, b"x")], 1, True)]
    rest = FoundLines([], 0, True)
    monkeypatch.setattr(search, "search_piece", lambda *_: pieces.pop(0) if pieces else rest)

    async def scenario(node, client):
        await node.apply(api_node.shell("w", "a"))
        await node.staff()
        await node.begin(await node.start("w"), 0)
        page = (await client.get(f"{SEARCH}?grep=x")).json()
        assert page["unsearched"] == []
        assert [(each["stream"], each["text"]) for each in page["items"]] == [("stdout", "x")]

    api_node.play_live(tmp_path, scenario)


def test_a_server_runs_only_so_many_searches(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(log_search, "MAX_SEARCHES", 1)

    async def scenario(node, client):
        began, go = asyncio.Event(), asyncio.Event()

        async def wait_for_go(*_):
            began.set()
            await go.wait()

        monkeypatch.setattr(search, "offload_query", wait_for_go)
        first = asyncio.create_task(client.get(f"{SEARCH}?grep=x"))
        await began.wait()
        assert "overloaded" in (await client.get(f"{SEARCH}?grep=x")).json()["type"]
        go.set()
        assert (await first).is_success
        assert (await client.get(f"{SEARCH}?grep=x")).is_success

    api_node.play_live(tmp_path, scenario)


@pytest.mark.parametrize(
    ("state", "chunk", "lacks_bytes", "text", "is_temporary"),
    [
        ("RUNNING", {}, False, None, None),
        ("FAILED", {"end": True, "is_copy": True}, False, None, None),
        ("FAILED", {"end": True, "is_copy": True}, True, "w1 does not respond", True),
        ("UNREACHABLE", {"is_copy": True}, False, "w1 does not respond", True),
        ("LOST", {"is_copy": True}, False, "its end may be missing", False),
        ("LOST", {"has_no_file": True, "silent": ["b"]}, False, "server b does not", True),
        ("FAILED", {"end": True, "has_no_file": True}, True, "no node has", False),
        ("FAILED", {"end": True}, True, "too long", False),
        ("FAILED", {}, True, "still masking", True),
    ],
)
def test_each_gap_has_its_reason(state, chunk, lacks_bytes, text, is_temporary):
    attempt = AttemptView(
        task="a", attempt=1, state=AttemptState(state), session=1, n=1, worker="w1", started=0,
        running=0, ended=0, exit=0, error="", stdout=9, stderr=0, lease=0, unreachable=None,
    )  # fmt: skip
    gap = search.find_gap(attempt, LogChunk(0, b"", **{"end": False} | chunk), lacks_bytes)
    assert gap is None if text is None else (text in gap.reason, gap[1]) == (True, is_temporary)


def test_searches_share_the_time_and_leave_most_of_it_to_writes():
    rests = [search.rest_s(0.01, count, is_busy) for is_busy in (False, True) for count in (1, 2)]
    assert rests == pytest.approx([0, 0.01, 0.09, 0.19])
    assert search.rest_s(4, 1, True) < 0.3
