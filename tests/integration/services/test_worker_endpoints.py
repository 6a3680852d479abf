"""Endpoints of a real worker: tasks that answer on a port, beside the slots."""

from __future__ import annotations

import asyncio
import json
import socket
import ssl
import sys
import time
from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest

from grampus.domain.run import AttemptState
from grampus.domain.workflow import Endpoint, HealthCheck, Shell, Task
from grampus.gateway.certificates import RelayTls
from grampus.gateway.supervision import relay_process
from grampus.processes.worker import make_relay
from grampus.protocol import Assign, EndpointContext, EndpointHealth, Invocation, Kill
from grampus.rpc.tls import NodeTls
from grampus.worker.endpoints.relay import Relay
from grampus.worker.joining import ClusterAccess
from tests.integration.tls_nodes import Nodes, now
from tests.integration.worker_ground import RUN, Scene, play, scene
from tests.support.ports import free_port
from tests.support.processes.warden_ground import until

SITE = f"exec {sys.executable} {Path(__file__).parents[1] / 'endpoint_site.py'}"
OFTEN = Endpoint(HealthCheck("/health", every=100))


def read(path: Path) -> str:
    return path.read_text() if path.exists() else ""


def write(path: Path, text: str) -> None:
    path.write_text(text)


def serve(scene: Scene, n: int, command: str = SITE, endpoint: Endpoint = OFTEN) -> None:
    """Assigns an endpoint."""
    task = Task(name=f"t{n}", action=Shell(command), slots=0, lease=-1, endpoint=endpoint)
    context = EndpointContext(f"secret-{n}", "/services/s", ("http://a:1", "http://b:2"))
    work = Invocation(
        RUN, "s", 1, task.name, 1, n, msgspec.json.encode(task), b"{}", 0, "UTC", None, {}, context
    )
    scene.server.send(Assign(scene.server.session, n, work))


async def change(scene: Scene, n: int, number: int) -> EndpointHealth:
    found = await scene.server.until(
        lambda: next((h for h in scene.server.health if (h.n, h.change) == (n, number)), None)
    )
    assert isinstance(found, EndpointHealth)
    return found


async def ask(
    port: int, path: str, secret: str = "", tls: ssl.SSLContext | None = None
) -> dict[str, str]:
    """Returns the environment of the site, or {"status": ...} if it did not answer."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=tls)
    head = f"GET {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\nGrampus-Secret: {secret}"
    writer.write(f"{head}\r\n\r\n".encode())
    head, _, body = (await reader.read()).decode().partition("\r\n\r\n")
    writer.close()
    status = head.split()[1]
    found: dict[str, str] = json.loads(body) if status == "200" else {"status": status}
    return found


def test_an_endpoint_starts_while_all_slots_are_busy(tmp_path: Path) -> None:
    async def story(scene: Scene) -> None:
        server = scene.server
        assert server.registrations[-1].endpoints == 200
        assert server.registrations[-1].memory > 1 << 20
        assert server.registrations[-1].processors >= 100
        for n in range(1, 10):
            server.assign(n, Shell("exec sleep 60"))
        await server.until(lambda: sum(r.state == "RUNNING" for r in server.reports) == 2)
        serve(scene, 10)
        ready = await change(scene, 10, 1)
        assert (ready.ready, ready.reason) == (True, "")
        env = await ask(ready.port, "/services/s/env")
        assert env["PORT"] == str(ready.port)
        assert env["GRAMPUS_PATH"] == "/services/s"
        assert env["GRAMPUS_SERVICE_SECRET"] == "secret-10"
        assert env["GRAMPUS_SERVER"] == "http://a:1,http://b:2"
        running = [r.n for r in server.reports if r.state is AttemptState.RUNNING]
        assert running[-1] == 10
        server.send(Kill(server.session, 10, "stopped"))
        asked = time.monotonic()
        report = await server.final(10)
        assert (report.state, report.error) == (AttemptState.CANCELLED, "stopped")
        assert time.monotonic() - asked >= 1, "TERM comes a second later"

    play(tmp_path, story)


def test_ten_idle_endpoints_leave_both_slots_to_tasks(tmp_path: Path) -> None:
    async def story(scene: Scene) -> None:
        server = scene.server
        for n in range(1, 11):
            serve(scene, n, "exec sleep 60", Endpoint(ready_within=None))
        await server.until(lambda: sum(r.state == "RUNNING" for r in server.reports) == 10)
        # Each of two tasks waits for the other one.
        meet = "touch {0}; until [ -e {1} ]; do sleep 0.02; done"
        one, two = tmp_path / "one", tmp_path / "two"
        server.assign(11, Shell(meet.format(one, two)))
        server.assign(12, Shell(meet.format(two, one)))
        for n in (11, 12):
            assert (await server.final(n)).state is AttemptState.SUCCEEDED

    play(tmp_path, story)


def test_the_next_worker_process_goes_on_checking(tmp_path: Path) -> None:
    async def story(scene: Scene) -> None:
        serve(scene, 1, f"ln -s $PWD {tmp_path}/home; {SITE}")
        before = await change(scene, 1, 1)
        scene.server.health.clear()
        await scene.restart()
        assert await change(scene, 1, 1) == before
        status = tmp_path / "home" / "status"
        write(status, "503")
        broken = await change(scene, 1, 2)
        assert (broken.ready, broken.port) == (False, before.port)
        assert broken.reason == "GET /services/s/health returned status 503"
        write(status, "200")
        assert (await change(scene, 1, 3)).ready

    play(tmp_path, story)


def test_an_endpoint_that_never_answers_has_failed(tmp_path: Path) -> None:
    async def story(scene: Scene) -> None:
        # Another process takes the port, here that of the test.
        serve(scene, 1, f"echo $PORT > {tmp_path}/port; exec sleep 60", Endpoint(ready_within=2000))
        text = await until(lambda: read(tmp_path / "port"), "it has a port")
        with socket.create_server(("127.0.0.1", int(text))):
            report = await scene.server.final(1)
        assert report.state is AttemptState.FAILED
        assert report.error == (
            "it did not respond within 2s of its start (ready_within): a process that does not"
            f" belong to it listens on its port {int(text)}"
        )
        assert not any(health.ready for health in scene.server.health)

    play(tmp_path, story)


@pytest.fixture
def relay_port(monkeypatch: pytest.MonkeyPatch) -> int:
    monkeypatch.setattr(relay_process, "FIRST_PORT", port := free_port())
    monkeypatch.setattr(relay_process, "LAST_PORT", port)
    return port


def test_gateways_of_other_machines_use_its_relay(tmp_path: Path, relay_port: int) -> None:
    port = relay_port

    async def story(scene: Scene) -> None:
        path = "/services/s/env"
        for n in (1, 2):
            serve(scene, n)
        ready = [await change(scene, n, 1) for n in (1, 2)]
        assert scene.server.relay == f"127.0.0.1:{port}"
        for each in ready:
            assert (await ask(port, path, f"secret-{each.n}"))["PORT"] == str(each.port)
        assert await ask(port, path, "secret-3") == {"status": "503"}
        scene.server.send(Kill(scene.server.session, 1, "stopped"))
        await scene.server.final(1)
        assert await ask(port, path, "secret-1") == {"status": "503"}
        # The next process of the worker has a relay of its own.
        scene.server.relay = ""
        await scene.restart()
        await scene.server.until(lambda: scene.server.relay)
        assert (await ask(port, path, "secret-2"))["PORT"] == str(ready[1].port)

    play(tmp_path, story, make_relay=relay_without_tls(tmp_path))


def test_the_relay_listens_at_the_port_of_its_setting(tmp_path: Path) -> None:
    port, access = free_port(), ClusterAccess("", "", None)

    async def story(scene: Scene) -> None:
        serve(scene, 1)
        await change(scene, 1, 1)
        assert scene.server.relay == f"127.0.0.1:{port}"

    play(tmp_path, story, make_relay=lambda host: make_relay(tmp_path, host, access, port))


def relay_without_tls(folder: Path) -> Callable[[str], Relay]:
    return lambda host: make_relay(folder, host, ClusterAccess("", "", None))


def test_in_a_cluster_with_tls_the_relay_shows_the_certificate_of_its_worker(
    tmp_path: Path, relay_port: int
) -> None:
    async def main() -> None:
        nodes = Nodes(tmp_path / "nodes")
        authority = nodes.server().authority_certificate()
        tls = NodeTls(nodes.worker())
        access = ClusterAccess("", "", tls)
        async with scene(
            tmp_path,
            nodes=nodes,
            tls=tls,
            make_relay=lambda host: make_relay(tmp_path, host, access),
        ) as here:
            serve(here, 1)
            ready = await change(here, 1, 1)
            checker = RelayTls(authority)
            assert (await ask(relay_port, "/services/s/env", "secret-1", checker.context))[
                "PORT"
            ] == str(ready.port)
            _, writer = await asyncio.open_connection("127.0.0.1", relay_port, ssl=checker.context)
            checker.check(writer.get_extra_info("ssl_object"), "w1", now())
            writer.close()

    asyncio.run(main())
