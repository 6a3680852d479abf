"""A program that asks a model goes on while a gateway stands still, while servers are lost with
their gateways, while a worker is drained, and without a majority of the servers."""

from __future__ import annotations

import os
import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import psutil
import pytest

from grampus.sdk.client import Client
from tests.support.processes.cluster import Site, site
from tests.support.processes.node import until

pytestmark = pytest.mark.raft


class Asker(threading.Thread):
    """Asks the model again and again."""

    def __init__(self, client: Client) -> None:
        super().__init__()
        self.answers: list[float] = []
        self.failures: list[Exception] = []
        self._client = client
        self._is_over = threading.Event()

    def run(self) -> None:
        while not self._is_over.is_set():
            try:
                found = self._client.models.predict("double", {"X": [1.5]}, timeout=20)
                self.answers.append(float(found["Y"][0]))
            except Exception as error:
                self.failures.append(error)

    def goes_on(self) -> None:
        """Waits for more answers. None has failed, and all are right."""
        self.answers.clear()
        until(lambda: len(self.answers) > 50 or self.failures)
        assert not self.failures
        assert set(self.answers) == {3.0}

    @contextmanager
    def asking(self) -> Iterator[None]:
        self.start()
        try:
            yield
        finally:
            self._is_over.set()
            self.join()


def gateways_of(ground: Site, name: str) -> list[int]:
    """Returns the processes that may accept clients of a server's gateway."""
    port = ground.ports[name] + 2
    found = [pid for pid in ground.gateways() if port in listening(pid)]
    assert found
    return found


def lose(ground: Site, name: str) -> None:
    """Kills a server and its gateway, as the end of their machine would."""
    gateways = gateways_of(ground, name)
    ground.kill(name)
    for pid in gateways:
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)


def listening(pid: int) -> set[int]:
    """Returns the ports at which a process listens."""
    with suppress(psutil.NoSuchProcess):
        found = psutil.Process(pid).net_connections("inet")
        return {each.laddr.port for each in found if each.status == psutil.CONN_LISTEN}
    return set()


def test_no_prediction_fails_while_machines_are_lost_and_drained(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    with site(tmp_path) as ground:
        ground.grow("abc")
        ground.worker("w1")
        ground.worker("w2")
        ground.write("double.py", "def predict(X):\n    return {'Y': 2 * X}\n")
        with ground.client() as client:
            client.models.add("double", "double:predict", alias="prod")
            client.apply(ground.write("double.yaml", "service: double\nmodel: double@prod\n"))
            service = client.service("double")
            (before,) = service.wait(60).workers
            asker = Asker(client)
            with asker.asking():
                asker.goes_on()
                # The client asks the gateway of the first server first, and then that of the next.
                still = gateways_of(ground, "a")
                for pid in still:
                    os.kill(pid, signal.SIGSTOP)
                asker.goes_on()
                for pid in still:
                    os.kill(pid, signal.SIGCONT)
                lose(ground, "b")
                asker.goes_on()
                ground.launch("b").ready()
                ground.settled(3)

                client.drain_worker(before)
                until(lambda: before not in service.info().workers)
                asker.goes_on()

                leader = ground.leader()
                for name in (leader, ground.others(leader)[0]):
                    lose(ground, name)
                    asker.goes_on()
