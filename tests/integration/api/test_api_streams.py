"""Tests streams of events over real sockets."""

from __future__ import annotations

import json
from pathlib import Path

import httpx
import pytest

from grampus.api.logs import reader
from grampus.api.routes.runs import streams as run_streams
from grampus.domain.run import AttemptState
from grampus.ledger.runs.commands import CancelRun
from tests.integration.api_node import Node, play, play_live, problem_of, shell
from tests.integration.api_streams import SSE, events, streams


def test_events_come_as_they_are_committed_and_end_with_the_run(tmp_path: Path) -> None:
    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await node.apply(shell("w"))
        await node.staff()
        run = await node.start("w")
        async with events(client, f"/api/v1/runs/{run}/events") as stream:
            seen = [await anext(stream) for _ in range(3)]
            assert [e["event"] for e in seen] == ["run.submitted", "run.started", "task.ready"]
            n = await node.begin(run)
            started = await anext(stream)
            fact = json.loads(started["data"])
            assert (fact["type"], fact["n"], fact["run"]) == ("attempt.started", n, run)
            assert fact["revision"] == int(started["id"])
            assert fact["at"].endswith("Z")
            await node.finish(n)
            rest = [e["event"] async for e in stream]
            assert rest == ["attempt.finished", "task.finished", "run.finished"]
        await streams(node, 0)

    play_live(tmp_path, scenario)


def test_a_stream_goes_on_where_it_was_broken(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(run_streams, "PAGE", 2)

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await node.apply(shell("w", "a", "b", "c"))
        await node.staff()
        run = await node.start("w")
        path = f"/api/v1/runs/{run}/events"
        for index in range(3):
            await node.finish(await node.begin(run, index))
        async with events(client, path) as all_events:
            whole = [e async for e in all_events]
        assert whole[-1]["event"] == "run.finished"
        ids = [int(e["id"]) for e in whole]
        assert ids == sorted(set(ids))
        for at in range(len(whole) - 1):
            async with events(client, path, **{"Last-Event-ID": whole[at]["id"]}) as rest:
                assert [e async for e in rest] == whole[at + 1 :]
            async with events(client, f"{path}?after={whole[at]['id']}") as rest:
                assert [e async for e in rest] == whole[at + 1 :]
        # An EventSource reconnects after each end, until it gets 204.
        for last in (whole[-1]["id"], "99999999999"):
            headers = SSE | {"Last-Event-ID": last}
            told = await client.get(f"{path}?after=0", headers=headers)
            assert (told.status_code, told.content) == (204, b"")
        async with events(client, f"{path}?after={whole[-1]['id']}") as rest:
            assert [e async for e in rest] == []

    play_live(tmp_path, scenario)


@pytest.mark.parametrize("id", ["x", "-1", "1.5", "²", "9" * 21])
def test_a_last_event_id_of_another_stream_is_refused(tmp_path: Path, id: str) -> None:
    async def scenario(node: Node) -> None:
        await node.apply(shell("w"))
        run = await node.start("w")
        headers = {b"Last-Event-ID": id.encode("latin-1")}
        answer = await node.client.get(f"/api/v1/runs/{run}/events", headers=headers)
        problem_of(answer, 422, "invalid-input")
        problem_of(await node.client.get("/api/v1/runs/aaaa/events"), 404, "not-found")

    play(tmp_path, scenario)


def test_silence_is_filled_with_comments(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(run_streams, "HEARTBEAT_INTERVAL_S", 0.01)

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await node.apply(shell("w"))
        run = await node.start("w")
        async with events(client, f"/api/v1/runs/{run}/events") as live:
            seen = [await anext(live) for _ in range(5)]
            assert seen[3:] == [{"": "still here"}, {"": "still here"}]

    play_live(tmp_path, scenario)


def test_a_server_that_is_cut_off_ends_its_streams_without_an_end(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(run_streams, "PROBE_INTERVAL_S", 0.02)
    monkeypatch.setattr(reader, "PROBE_INTERVAL_S", 0.02)

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await node.apply(shell("w"))
        run = await node.start("w")
        told = f"/api/v1/runs/{run}/events"
        written = f"/api/v1/runs/{run}/logs?follow=true"
        async with (
            events(client, told) as live,
            events(client, written) as lines,
            events(client, f"{told}?stale=true") as content,
        ):
            for _ in range(3):
                await anext(live)
                await anext(content)
            node.status.cut_off = True
            assert [event async for event in live] == []
            assert [event async for event in lines] == [], "there may be more elsewhere"
            await node.proposer.propose(CancelRun(1, run, "ann"))
            assert (await anext(content))["event"] == "run.cancelling", "it asked for no majority"

    play_live(tmp_path, scenario)


def test_a_run_that_is_deleted_ends_its_streams(tmp_path: Path) -> None:
    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await node.apply(shell("w"))
        run = await node.start("w")
        async with events(client, f"/api/v1/runs/{run}/events") as live:
            await anext(live)
            await node.client.post(f"/api/v1/runs/{run}/cancel")
            await node.client.delete(f"/api/v1/runs/{run}")
            async for _ in live:
                pass

    play_live(tmp_path, scenario)


def test_a_client_that_goes_away_leaves_no_stream(tmp_path: Path) -> None:
    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await node.apply(shell("w"))
        run = await node.start("w")
        for path in ("events", "logs?follow=true"):
            async with client.stream("GET", f"/api/v1/runs/{run}/{path}", headers=SSE) as answer:
                assert answer.status_code == 200
                await streams(node, 1)
            await streams(node, 0)

    play_live(tmp_path, scenario)


def test_a_stopping_server_ends_its_streams_at_once(tmp_path: Path) -> None:
    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await node.apply(shell("w"))
        run = await node.start("w")
        async with events(client, f"/api/v1/runs/{run}/events") as live:
            await anext(live)
            node.notifier.close()
            async for _ in live:
                pass

    play_live(tmp_path, scenario)


def test_a_stopping_server_begins_no_stream(tmp_path: Path) -> None:
    """Its end without an event would look like that of a run whose events were all sent."""

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await node.apply(shell("w"))
        run = await node.start("w")
        await node.client.post(f"/api/v1/runs/{run}/cancel")
        node.notifier.close()
        for path in ("events", "logs?follow=true"):
            answer = await client.get(f"/api/v1/runs/{run}/{path}")
            problem_of(answer, 503, "stopped")

    play_live(tmp_path, scenario)


def test_too_many_streams_are_asked_to_come_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(run_streams, "MAX_STREAMS", 1)

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await node.apply(shell("w"))
        run = await node.start("w")
        async with events(client, f"/api/v1/runs/{run}/events") as live:
            await anext(live)
            for path in ("events", "logs"):
                answer = await client.get(f"/api/v1/runs/{run}/{path}")
                problem_of(answer, 429, "overloaded")

    play_live(tmp_path, scenario)


def test_who_wants_little_gets_only_what_does_not_go_as_it_should(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(run_streams, "PAGE", 3)

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await node.apply(shell("w", *"abcdef"))
        await node.staff()
        run = await node.start("w")
        path = f"/api/v1/runs/{run}/events"
        async with events(client, path, Prefer="return=minimal") as little:
            for index in range(6):
                state = AttemptState.FAILED if index == 5 else AttemptState.SUCCEEDED
                await node.finish(await node.begin(run, index), state)
            told = [e async for e in little]
        assert [e["event"] for e in told] == [
            *("run.submitted", "run.started", "attempt.finished", "task.finished", "run.finished")
        ]
        assert {json.loads(e["data"]).get("task") for e in told} == {None, "f"}
        async with events(client, path) as everything:
            whole = [e async for e in everything]
        assert len(whole) == 3 + 6 * 4
        assert [e for e in whole if e in told] == told

    play_live(tmp_path, scenario)
