"""Listeners get each event once and in order while the servers that they are connected to die."""

from __future__ import annotations

import threading
from pathlib import Path

import pytest

from grampus.errors import GrampusError
from tests.support.processes.cluster import site
from tests.support.processes.node import until

pytestmark = pytest.mark.raft
EVENTS = 60


def test_no_event_is_missed_or_repeated_while_leaders_die(tmp_path: Path) -> None:
    with site(tmp_path) as ground:
        ground.grow()
        heard: dict[str, list[int]] = {"w1": [], "w2": []}
        with ground.client() as client:
            start = client.send_event("begin").event

        def listen(name: str) -> None:
            with ground.client() as mine:
                for event in mine.listen("stop", name=name, after=start):
                    heard[name].append(event.data)
                    if event.data == EVENTS - 1:
                        return

        threads = [threading.Thread(target=listen, args=(name,), daemon=True) for name in heard]
        for thread in threads:
            thread.start()
        with ground.client() as client:
            for number in range(EVENTS):
                # Each third event is for w1 alone. The key makes it safe to send it again.
                to = "w1" if number % 3 == 0 else None

                def send(number: int = number, to: str | None = to) -> bool:
                    try:
                        client.send_event("stop", number, to=to, key=f"n{number}")
                    except GrampusError:
                        return False
                    return True

                until(send)
                if number in (EVENTS // 3, 2 * EVENTS // 3):
                    leader = ground.leader()
                    ground.kill(leader)
                    ground.launch(leader).ready()
        for thread in threads:
            thread.join(90)
        assert heard["w1"] == list(range(EVENTS))
        assert heard["w2"] == [number for number in range(EVENTS) if number % 3]
