"""Programs that listen to a topic, with the real API, client and command."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from grampus.errors import Compacted, InvalidInput
from grampus.sdk.client import Client
from tests.integration.cli_node import Call, Node, caller, found
from tests.support.waiting import until


@pytest.fixture
def node(request, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    with found(tmp_path, monkeypatch, getattr(request, "param", None)) as node:
        yield node


@pytest.fixture
def grampus(node: Node, capsys: pytest.CaptureFixture[str]) -> Call:
    return caller(capsys)


def test_events_reach_all_listeners_or_one(node: Node) -> None:
    heard: dict[str, list[object]] = {"w1": [], "w2": []}
    with Client() as client:
        start = client.send_event("begin").event

        def listen(name: str) -> None:
            with Client() as mine:
                for event in mine.listen("stop", name=name, after=start):
                    heard[name].append(event.data)
                    if event.data == "end":
                        return

        threads = [threading.Thread(target=listen, args=(name,), daemon=True) for name in heard]
        for thread in threads:
            thread.start()
        client.send_event("stop", 1)
        client.send_event("stop", 2, to="w1")
        client.send_event("other", 3)
        client.send_event("stop", "end")
        for thread in threads:
            thread.join(60)
    assert heard == {"w1": [1, 2, "end"], "w2": [1, "end"]}


def test_the_command_prints_a_line_for_each_event(node: Node, grampus: Call) -> None:
    code, out, err = grampus("event", "send", "stop", "--to", "w1", "--data", '{"a": "ö"}')
    assert (code, out) == (0, ""), err
    assert (
        "nobody is listening to stop as w1, and no workflow has schedule: {event: stop/w1}" in err
    )
    code, out, err = grampus("event", "listen", "stop", "--name", "w1", "--after", "0",
                             "--limit", "1")  # fmt: skip
    assert (code, out, err) == (0, '{"a":"ö"}\n', "")
    code, out, err = grampus("event", "listen", "stop/w1", "--after", "0", "--limit", "1", "-o",
                             "json")  # fmt: skip
    line = json.loads(out)
    assert (line["topic"], line["data"]) == ("stop/w1", {"a": "ö"})


def test_what_cannot_be_listened_to_is_refused(node: Node) -> None:
    with Client() as client:
        with pytest.raises(InvalidInput, match="not a topic"):
            next(client.listen("no topic"))
        with pytest.raises(Compacted, match="there is no event 99 yet"):
            next(client.listen("stop", after=99))


def test_the_sender_is_told_who_is_listening(node: Node, grampus: Call) -> None:
    with Client() as client:
        with client.listen("stop", name="w1"), client.listen("stop"), client.listen("other"):
            until(lambda: client.listeners("stop").count == 2)
            told = grampus("event", "send", "stop")[2]
            assert told.endswith("goes to 2 listeners: w1 (127.0.0.1), 127.0.0.1\n")
            assert "goes to 1 listener: w1" in grampus("event", "send", "stop", "--to", "w1")[2]
            assert "listening to stop as w9" in grampus("event", "send", "stop", "--to", "w9")[2]
            sent = json.loads(grampus("event", "send", "stop", "-o", "json")[1])
            assert (sent["created"], sent["listeners"]["count"]) == (True, 2)
        until(lambda: client.listeners("stop").count == 0)
