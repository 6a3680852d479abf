"""Tests streams and parts of logs over real sockets."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import httpx
import pytest

from grampus.api.logs import reader
from grampus.domain.run import AttemptState
from grampus.errors import NotFound, Overloaded, ProtocolError, ServerUnreachable
from tests.integration.api_node import Node, play, play_live, problem_of, shell
from tests.integration.api_streams import events, lines, told


def test_logs_are_told_in_the_order_of_their_start_and_cut_between_characters(
    tmp_path: Path,
) -> None:
    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await node.apply(shell("w", "a", "b"))
        await node.staff()
        run = await node.start("w")
        later = "größer — 🐋🐋 ende\n"
        for task, index in (("b", 1), ("a", 0)):
            n = await node.begin(run, index)
            node.shelf.write(task, later)
            node.shelf.write(task, b"bad \xff\xfe\xf0\x9f", stream="stderr")
            node.shelf.end(task)
            await node.finish(n, stdout=len(later.encode()), stderr=8)
        pieces = await lines(client, f"/api/v1/runs/{run}/logs")
        order = list(dict.fromkeys((p["task"], p["stream"]) for p in pieces))
        assert order == [("b", "stdout"), ("b", "stderr"), ("a", "stdout"), ("a", "stderr")]
        texts = told(pieces)
        assert texts["a", "stdout"] == later
        assert texts["b", "stderr"] == "bad \ufffd\ufffd\ufffd"
        one = await lines(client, f"/api/v1/runs/{run}/logs?task=a&stream=stdout&attempt=1")
        assert "".join(p["text"] for p in one) == later
        rest = await lines(
            client,
            f"/api/v1/runs/{run}/logs?task=a&attempt=1&stream=stdout&offset={one[0]['next']}",
        )
        assert one[0]["text"] + "".join(p["text"] for p in rest) == later
        answer = await client.get(f"/api/v1/runs/{run}/logs?task=nobody")
        problem_of(answer, 404, "not-found")
        problem_of(await client.get(f"/api/v1/runs/{run}/logs?task=a&attempt=7"), 404, "not-found")

    play_live(tmp_path, scenario)


def test_following_begins_before_the_first_attempt_and_ends_with_the_run(tmp_path: Path) -> None:
    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await node.apply(shell("w", "a", "b"))
        await node.staff()
        run = await node.start("w")
        async with events(client, f"/api/v1/runs/{run}/logs?follow=true") as live:
            first, second = await node.begin(run, 0), await node.begin(run, 1)
            node.shelf.write("a", "one ")
            assert json.loads((await anext(live))["data"])["text"] == "one "
            node.shelf.write("b", "two ")
            event = await anext(live)
            assert (event["event"], json.loads(event["data"])["task"]) == ("log", "b")
            node.shelf.write("a", "three")
            node.shelf.end("a")
            await node.finish(first, stdout=9)
            assert json.loads((await anext(live))["data"])["text"] == "three"
            node.shelf.end("b")
            await node.finish(second, stdout=4)
            assert [e async for e in live] == [{"event": "end", "data": "{}"}]

    play_live(tmp_path, scenario)


def test_following_goes_on_if_the_worker_has_not_begun_the_attempt(tmp_path: Path) -> None:
    """It has no file then, and says that this is the end."""

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await node.apply(shell("w", "a"))
        await node.staff()
        run = await node.start("w")
        node.shelf.end("a")
        n = await node.begin(run, 0)
        async with events(client, f"/api/v1/runs/{run}/logs?follow=true") as live:
            await asyncio.sleep(0.2)
            node.shelf.logs.clear()
            node.shelf.write("a", "one")
            assert json.loads((await anext(live))["data"])["text"] == "one"
            node.shelf.end("a")
            await node.finish(n, stdout=3)
            assert [e async for e in live] == [{"event": "end", "data": "{}"}]

    play_live(tmp_path, scenario)


def test_following_one_task_ends_with_the_task(tmp_path: Path) -> None:
    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await node.apply(shell("w", "a", "b"))
        await node.staff()
        run = await node.start("w")
        node.shelf.write("a", "done")
        node.shelf.end("a")
        await node.finish(await node.begin(run, 0), stdout=4)
        pieces = await lines(client, f"/api/v1/runs/{run}/logs?task=a&follow=true")
        assert told(pieces) == {("a", "stdout"): "done"}

    play_live(tmp_path, scenario)


def test_following_shows_every_attempt_of_a_task(tmp_path: Path) -> None:
    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        definition = shell("w", "a")
        definition["tasks"][0]["retry"] = {"max": 1}
        await node.apply(definition)
        await node.staff()
        run = await node.start("w")
        async with events(client, f"/api/v1/runs/{run}/logs?follow=true") as live:
            for attempt, state in ((1, AttemptState.FAILED), (2, AttemptState.SUCCEEDED)):
                n = await node.begin(run, 0, attempt)
                node.shelf.write("a", f"try {attempt}", attempt=attempt)
                node.shelf.end("a", attempt)
                await node.finish(n, state, stdout=5)
            seen = [json.loads(e["data"]) async for e in live][:-1]
        assert [(p["attempt"], p["text"]) for p in seen] == [(1, "try 1"), (2, "try 2")]

    play_live(tmp_path, scenario)


@pytest.mark.parametrize(
    "fault",
    [
        ServerUnreachable("worker w1 does not respond"),
        Overloaded("w1 does not respond to all at once"),
        ProtocolError("that does not respond properly"),
    ],
)
def test_a_worker_that_cannot_be_asked_gives_one_note_and_then_its_log(
    tmp_path: Path, fault: Exception
) -> None:
    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await node.apply(shell("w"))
        await node.staff()
        run = await node.start("w")
        n = await node.begin(run)
        node.shelf.fault = fault
        (piece,) = await lines(client, f"/api/v1/runs/{run}/logs")
        assert piece["note"].startswith("the logs on w1 cannot be read now: ")
        assert "does not respond" in piece["note"]
        async with events(client, f"/api/v1/runs/{run}/logs?follow=true&stream=stdout") as live:
            assert "does not respond" in json.loads((await anext(live))["data"])["note"]
            await asyncio.sleep(0.3)
            node.shelf.write("one", "back")
            node.shelf.end("one")
            node.shelf.fault = None
            piece = json.loads((await anext(live))["data"])
            assert (piece["text"], piece["note"]) == ("", "the logs on w1 can be read again")
            piece = json.loads((await anext(live))["data"])
            assert (piece["text"], piece["note"]) == ("back", "")
            await node.finish(n, stdout=4)
            assert [e["event"] async for e in live] == ["end"]

    play_live(tmp_path, scenario)


def test_a_worker_that_is_away_is_one_note_for_all_that_runs_there(tmp_path: Path) -> None:
    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        names = ("one", "two", "three")
        await node.apply(shell("w", *names))
        await node.staff()
        run = await node.start("w")
        numbers = [await node.begin(run, index) for index in range(3)]
        node.shelf.fault = ServerUnreachable("it does not respond")
        async with events(client, f"/api/v1/runs/{run}/logs?follow=true") as live:
            notes = [json.loads((await anext(live))["data"])["note"]]
            await asyncio.sleep(0.3)
            for name in names:
                node.shelf.write(name, name)
                node.shelf.end(name)
            node.shelf.fault = None
            for n in numbers:
                await node.finish(n, stdout=5)
            rest = [json.loads(event["data"]) async for event in live if event["event"] == "log"]
        notes += [piece["note"] for piece in rest if piece["note"]]
        assert [note.partition(":")[0] for note in notes] == [
            "the logs on w1 cannot be read now",
            "the logs on w1 can be read again",
        ]
        assert sorted(piece["text"] for piece in rest if piece["text"]) == sorted(names)

    play_live(tmp_path, scenario)


def test_a_log_that_is_gone_gives_a_note_and_ends(tmp_path: Path) -> None:
    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await node.apply(shell("w"))
        await node.staff()
        run = await node.start("w")
        await node.finish(await node.begin(run), AttemptState.FAILED, stdout=7)
        node.shelf.fault = NotFound("it was deleted")
        for follow in ("", "?follow=true"):
            (piece,) = await lines(client, f"/api/v1/runs/{run}/logs{follow}")
            assert (piece["text"], "deleted" in piece["note"]) == ("", True)

    play_live(tmp_path, scenario)


def test_a_log_that_never_ends_does_not_hold_a_finished_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reader, "FINAL_WAIT_S", 0.2)

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await node.apply(shell("w"))
        await node.staff()
        run = await node.start("w")
        node.shelf.write("one", b"half \xf0\x9f")
        await node.finish(await node.begin(run), AttemptState.FAILED, stdout=7)
        pieces = await lines(client, f"/api/v1/runs/{run}/logs?follow=true")
        assert told(pieces) == {("one", "stdout"): "half \ufffd"}

    play_live(tmp_path, scenario)


def test_parts_of_a_log_are_read_with_whole_characters(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    text = "grün, größer\n"  # The bytes 2 and 3 are ü, 9 and 10 are ö, 11 and 12 are ß.

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await node.apply(shell("w", "a", "b"))
        await node.staff()
        run = await node.start("w")
        node.shelf.piece = 100
        await node.begin(run)
        n = await node.begin(run, 1)
        node.shelf.write("a", text)
        node.shelf.write("b", "b\n")
        path = f"/api/v1/runs/{run}/logs?task=a&"

        async def part(query: str) -> tuple[int, int, str]:
            (piece,) = await lines(client, path + query)
            return piece["offset"], piece["next"], piece["text"]

        assert await part("tail=5") == (11, 16, "ßer\n")
        assert await part("tail=6") == (9, 16, "ößer\n")
        assert await part("tail=99") == (0, 16, text)
        assert await part("limit=10") == (0, 9, "grün, gr")
        assert await part("offset=10&limit=8") == (9, 16, "ößer\n")
        assert await part("offset=3&limit=8") == (2, 11, "ün, grö")
        assert await part("limit=2") == (0, 2, "gr")
        assert await lines(client, f"{path}offset=2&limit=1") == []
        assert await lines(client, f"{path}offset=16") == []
        both = await lines(client, f"/api/v1/runs/{run}/logs?tail=1")
        assert [(piece["task"], piece["text"]) for piece in both] == [("a", "\n"), ("b", "\n")]
        # An attempt that runs can still write the rest of its last character.
        node.shelf.write("b", b"\xc3")
        assert [p["next"] for p in await lines(client, f"/api/v1/runs/{run}/logs?task=b")] == [2]
        node.shelf.write("b", b"\xbc")
        (piece,) = await lines(client, f"/api/v1/runs/{run}/logs?task=b&offset=2")
        assert (piece["offset"], piece["text"]) == (2, "ü")
        await node.finish(n, stdout=4)

    play_live(tmp_path, scenario)


def test_a_part_of_a_log_has_no_bytes_after_it_though_some_are_missing(tmp_path: Path) -> None:
    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await node.apply(shell("w"))
        await node.staff()
        run = await node.start("w")
        await node.begin(run)
        node.shelf.piece = 100
        node.shelf.write("one", "0123456789")
        node.shelf.logs["one", 1, "stdout"].begins = 6
        for query, expected in (
            ("limit=4", (4, 4, 4, "")),
            ("limit=8", (6, 8, 6, "67")),
            ("offset=4&limit=3", (6, 7, 2, "6")),
            ("offset=7&limit=2", (7, 9, 0, "78")),
        ):
            (piece,) = await lines(client, f"/api/v1/runs/{run}/logs?{query}")
            found = tuple(piece[name] for name in ("offset", "next", "skipped", "text"))
            assert found == expected, query

    play_live(tmp_path, scenario)


def test_the_end_of_a_log_is_followed_with_all_that_comes_later(tmp_path: Path) -> None:
    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await node.apply(shell("w", "a", "b"))
        await node.staff()
        run = await node.start("w")
        first = await node.begin(run)
        node.shelf.piece = 100
        node.shelf.write("a", "one two")
        async with events(client, f"/api/v1/runs/{run}/logs?follow=true&tail=3") as live:
            assert json.loads((await anext(live))["data"])["text"] == "two"
            node.shelf.write("a", " three")
            assert json.loads((await anext(live))["data"])["text"] == " three"
            node.shelf.write("b", "complete")
            second = await node.begin(run, 1)
            assert json.loads((await anext(live))["data"])["text"] == "complete"
            for task, n in (("a", first), ("b", second)):
                node.shelf.end(task)
                await node.finish(n, stdout=8)
            assert [e["event"] async for e in live] == ["end"]

    play_live(tmp_path, scenario)


@pytest.mark.parametrize("query", ["tail=5&offset=1", "tail=5&limit=9", "limit=9&follow=true"])
def test_parts_of_a_log_that_exclude_each_other_are_refused(tmp_path: Path, query: str) -> None:
    async def scenario(node: Node) -> None:
        await node.apply(shell("w"))
        run = await node.start("w")
        answer = await node.client.get(f"/api/v1/runs/{run}/logs?{query}")
        (found,) = problem_of(answer, 422, "invalid-input")["problems"]
        assert found["field"] == f"query.{query.partition('=')[0]}"

    play(tmp_path, scenario)


def test_bytes_that_were_cut_out_are_counted(tmp_path: Path) -> None:
    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await node.apply(shell("w"))
        await node.staff()
        run = await node.start("w")
        n = await node.begin(run)
        node.shelf.write("one", "x" * 100 + "the end")
        node.shelf.logs["one", 1, "stdout"].begins = 100
        node.shelf.end("one")
        await node.finish(n, stdout=107)
        pieces = await lines(client, f"/api/v1/runs/{run}/logs")
        assert (pieces[0]["skipped"], pieces[0]["offset"]) == (100, 100)
        assert told(pieces) == {("one", "stdout"): "the end"}

    play_live(tmp_path, scenario)


def test_following_logs_in_silence_sends_empty_lines(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reader, "HEARTBEAT_INTERVAL_S", 0.1)

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await node.apply(shell("w"))
        run = await node.start("w")
        path = f"/api/v1/runs/{run}/logs?follow=true"
        async with client.stream("GET", path) as answer:
            assert await anext(answer.aiter_raw()) == b"\n"

    play_live(tmp_path, scenario)
