"""Ports and health checks of endpoints, with sockets of this process."""

from __future__ import annotations

import asyncio
import errno
import os
import socket
import subprocess
import sys
import threading
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from grampus.domain.reason_codes import ReasonCode
from grampus.worker.core.endpoint_health import HealthState
from grampus.worker.core.inputs import EndpointChecked
from grampus.worker.core.journal_state import EndpointRecord
from grampus.worker.endpoints import health_checks, listening_sockets
from grampus.worker.endpoints import probe as probe_module
from grampus.worker.endpoints.health_checks import HealthChecks
from grampus.worker.endpoints.listeners import Listener
from grampus.worker.endpoints.ports import FIRST_PORT, MIN_OTHERS, Ports
from grampus.worker.endpoints.probe import probe


def test_a_port_is_free_and_not_chosen_again_soon() -> None:
    picks = iter([5, 5, 6, 7, 8])
    ports = Ports(lambda _: next(picks))
    assert ports.choose() == FIRST_PORT + 5
    ports.add_used(FIRST_PORT + 6)
    with socket.create_server(("127.0.0.1", FIRST_PORT + 7)):
        assert ports.choose() == FIRST_PORT + 8


def test_there_is_an_error_when_no_port_is_free() -> None:
    ports = Ports(lambda _: 9)
    assert ports.choose() == FIRST_PORT + 9
    with pytest.raises(OSError, match="no port from 20000 to 29999 was found free"):
        ports.choose()
    for other in range(MIN_OTHERS):
        ports.add_used(other)
    assert ports.choose() == FIRST_PORT + 9


@pytest.mark.parametrize("address", ["127.0.0.1", "", "::"])
@pytest.mark.parametrize("has_netlink", [True, False])
def test_tells_whose_port_it_is(
    address: str, has_netlink: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if not has_netlink:
        monkeypatch.setattr(listening_sockets, "_SOCK_DIAG", 99)
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with (
        socket.create_server((address, 0), family=family) as server,
        subprocess.Popen(["sleep", "60"]) as other,
    ):
        port = server.getsockname()[1]
        try:
            # This process is below its parent, and not below `other`.
            ours, theirs, unknown = Listener(os.getppid()), Listener(other.pid), Listener(0)
            assert not ours.is_known
            assert [each.search(port) for each in (ours, theirs, unknown)] == [True, False, True]
            assert (ours.is_known, theirs.is_known) == (True, False)
            assert ours.is_exposed == (address != "127.0.0.1")
            server.close()
            assert not ours.is_known
        finally:
            other.kill()


@pytest.mark.parametrize(
    ("answer", "problem"),
    [
        (b"HTTP/1.1 204 No Content\r\n\r\n", ""),
        (b"HTTP/1.0 302 Found\nLocation: /login\n\n", ""),
        (b"HTTP/1.1 404 Not Found\r\n\r\n", "GET /p/health returned status 404"),
        (
            b"HTTP/1.1 503 No\r\nContent-Type: text/plain\r\n\r\nno database\x1b\nat all",
            "GET /p/health returned status 503: no database",
        ),
        (
            b"HTTP/1.1 503 No\r\nContent-Type: text/html\r\n\r\n<html>",
            "GET /p/health returned status 503",
        ),
        (b"+PONG\r\n", "its response to GET /p/health is not HTTP"),
        (b"", "its response to GET /p/health is not HTTP"),
        (None, "no response to GET /p/health within 0.2 s"),
    ],
)
def test_judges_the_answer_to_a_request(
    answer: bytes | None, problem: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    requests: list[bytes] = []

    def serve(server: socket.socket) -> None:
        with server.accept()[0] as connection:
            requests.append(connection.recv(4096))
            if answer is None:
                connection.recv(4096)  # Until the other side gives up.
            else:
                connection.sendall(answer)

    if answer is None:
        monkeypatch.setattr(probe_module, "CHECK_TIMEOUT_S", 0.2)
    with socket.create_server(("127.0.0.1", 0)) as server:
        record = EndpointRecord("/p/health", 1_000, None, None, "s3cret", server.getsockname()[1])
        thread = threading.Thread(target=serve, args=(server,))
        thread.start()
        assert asyncio.run(probe(record, Listener(os.getppid()))) == problem
        thread.join()
    (request,) = requests
    assert request.startswith(b"GET /p/health HTTP/1.1\r\nHost: 127.0.0.1:")
    assert b"\r\nGrampus-Secret: s3cret\r\n" in request


def test_without_a_path_the_port_has_to_accept_connections() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        record = EndpointRecord(None, 1_000, None, None, "", server.getsockname()[1])
        assert asyncio.run(probe(record, Listener(os.getppid()))) == ""
    problem = asyncio.run(probe(record, Listener(os.getppid()), explain=False))
    assert problem == f"nothing listens at 127.0.0.1:{record.port}, the port in PORT"


def test_names_the_port_of_a_program_that_ignores_its_own() -> None:
    program = (
        "import socket, sys; s = socket.create_server(('127.0.0.1', 0));"
        "print(s.getsockname()[1], flush=True); sys.stdin.read()"
    )
    # As below a shim, there is a process between this one and the program.
    command = f'{sys.executable} -c "{program}"; true'
    with subprocess.Popen(
        ["/bin/sh", "-c", command], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as shim:
        assert shim.stdout is not None
        port = int(shim.stdout.readline())
        with socket.socket() as unused:
            unused.bind(("127.0.0.1", 0))
            record = EndpointRecord(None, 1_000, None, None, "", unused.getsockname()[1])
            problem = asyncio.run(probe(record, Listener(shim.pid)))
        shim.communicate()
    assert problem == (
        f"nothing listens at 127.0.0.1:{record.port}, the port in PORT; the program listens on"
        f" port {port}"
    )


def test_warns_of_a_program_that_the_network_reaches() -> None:
    async def check(port: int) -> EndpointChecked:
        results: asyncio.Queue[EndpointChecked] = asyncio.Queue()
        async with asyncio.TaskGroup() as tasks:
            checks = HealthChecks(tasks.create_task, results.put_nowait, lambda: 7)
            checks.on_started(1, os.getppid())
            checks.schedule(1, EndpointRecord(None, 1_000, None, None, "", port), 0)
            return await results.get()

    for address, warning in (("127.0.0.1", ""), ("0.0.0.0", ReasonCode.EXPOSED.text())):
        with socket.create_server((address, 0)) as server:
            checked = asyncio.run(check(server.getsockname()[1]))
        assert checked == EndpointChecked(1, "", 7, warning=warning)
        state = HealthState(EndpointRecord(None, 1_000, None, None, ""))
        assert state.apply_check("", 7, warning=checked.warning)
        assert (state.ready, state.reason) == (True, warning)


@pytest.mark.parametrize(
    ("addresses", "is_exposed"),
    [(["127.0.0.1", "::1"], False), (["127.0.0.1", "::"], True), (["::"], True)],
)
def test_every_socket_at_its_port_counts(addresses: list[str], is_exposed: bool) -> None:
    port, listener = 0, Listener(os.getppid())
    with ExitStack() as stack:
        for address in addresses:
            family = socket.AF_INET6 if ":" in address else socket.AF_INET
            server = stack.enter_context(socket.create_server((address, port), family=family))
            port = server.getsockname()[1]
        asyncio.run(probe(EndpointRecord(None, 1_000, None, None, "", port), listener))
    assert listener.is_exposed == is_exposed


def test_a_port_at_another_address_is_found_by_the_first_check() -> None:
    listener = Listener(os.getppid())
    with socket.create_server(("::", 0), family=socket.AF_INET6) as server:
        record = EndpointRecord(None, 1_000, None, None, "", server.getsockname()[1])
        assert "nothing listens" in asyncio.run(probe(record, listener, explain=False))
    assert listener.is_exposed


def test_says_that_a_program_has_the_right_port_at_the_wrong_address() -> None:
    with socket.create_server(("::1", 0), family=socket.AF_INET6) as server:
        record = EndpointRecord(None, 1_000, None, None, "", server.getsockname()[1])
        problem = asyncio.run(probe(record, Listener(os.getppid())))
    assert problem.endswith("on another address, such as ::1. Make it listen on 127.0.0.1")


def test_an_open_port_is_reported_at_once_even_if_the_program_is_not_ready() -> None:
    state = HealthState(EndpointRecord("/", 1_000, None, None, ""))
    assert not state.apply_check("status 503", 50)
    assert state.apply_check("status 503", 100, warning=ReasonCode.EXPOSED.text())
    assert (state.ready, state.reason) == (False, f"{ReasonCode.EXPOSED.text()}; status 503")
    assert not state.apply_check("status 502", 150, warning=ReasonCode.EXPOSED.text())


def test_a_healthy_response_can_add_and_withdraw_a_warning() -> None:
    async def check(headers: bytes) -> str:
        async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            await reader.readuntil(b"\r\n\r\n")
            writer.write(b"HTTP/1.1 200 OK\r\n%b\r\n\r\nGrampus-Warning: body" % headers)
            writer.close()

        results: asyncio.Queue[EndpointChecked] = asyncio.Queue()
        async with await asyncio.start_server(answer, "127.0.0.1", 0) as server:
            port = server.sockets[0].getsockname()[1]
            checks = HealthChecks(asyncio.create_task, results.put_nowait, lambda: 7)
            checks.on_started(1, os.getppid())
            checks.schedule(1, EndpointRecord("/ready", 1_000, None, None, "", port), 0)
            return (await results.get()).warning

    state = HealthState(EndpointRecord(None, 1_000, None, None, ""))
    warned = b"Grampus-Warning: idle\x1b GPU\r\n"
    changes = [
        (state.apply_check("", 7, warning=asyncio.run(check(headers))), state.reason)
        for headers in (b"", warned, warned, b"")
    ]
    assert changes == [(True, ""), (True, "idle GPU"), (False, "idle GPU"), (True, "")]


def test_a_lack_of_descriptors_is_no_fault_of_the_endpoint(monkeypatch: pytest.MonkeyPatch) -> None:
    """The check is repeated until it can be made."""
    results: list[EndpointChecked] = []
    failures = [1, 2]

    def open_socket() -> socket.socket:
        if failures:
            raise OSError(errno.EMFILE, f"too many open files {failures.pop()}")
        return socket.socket()

    async def main() -> None:
        async with asyncio.TaskGroup() as tasks:
            checks = HealthChecks(tasks.create_task, results.append, lambda: 7)
            checks.schedule(1, record, 0)

    with socket.create_server(("127.0.0.1", 0)) as server:
        record = EndpointRecord(None, 1_000, None, None, "", server.getsockname()[1])
        monkeypatch.setattr(health_checks, "RETRY_INTERVAL_S", 0.001)
        monkeypatch.setattr(probe_module, "socket", SimpleNamespace(socket=open_socket))
        asyncio.run(main())
    assert results == [EndpointChecked(1, "", 7)]
    assert not failures
