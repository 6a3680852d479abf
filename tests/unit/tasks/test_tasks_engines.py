"""The parts of an engine's cluster that need no engine."""

import json
import os
import select
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from unittest.mock import Mock

import pytest

from grampus.api.notes.interpreters import check_engine
from grampus.domain.tracking.mlflow_address import TASK_USER
from grampus.domain.validation.resources import check_resources
from grampus.domain.workbench import InterpreterSetup, own_workflow
from grampus.domain.workflow import Resources, Shell, Task
from grampus.errors import InvalidInput
from grampus.sdk.loading import note_workflow
from grampus.tasks.engines import attempt, daemons, helper_mlflow, link, ray, ray_calls, spark
from grampus.tasks.engines.helper_port import HelperPort
from grampus.tasks.engines.keys import make_certificate, tls_context, write_key
from grampus.tasks.engines.member import LOOPBACK, Member, Place, Program, listen, require_package
from grampus.tasks.engines.roll_call import RollCall
from grampus.tasks.engines.sftp_packets import PacketCounter
from grampus.tasks.engines.supervisor import Supervisor
from grampus.tasks.failure import TaskFailure
from tests.support.waiting import PATIENCE, until


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ({}, "set both `cpu` and `memory`"),
        ({"resources": Resources(10**9, 1000)}, "too small for Spark"),
        ({"resources": Resources(10**10, 1000), "cache": True}, "can't be cached"),
        ({"resources": Resources(10**10, 1000), "spark": "shared"}, "with `spark`"),
    ],
)
def test_what_an_engine_refuses(options, text):
    (fault,) = check_resources(Task("job", Shell("true"), engine="spark", **options))
    assert text in fault[1]


@pytest.mark.parametrize(("name", "text"), [("absent", "not installed"), ("pytest", "too old")])
def test_a_missing_package_is_named_with_its_remedy(name, text):
    with pytest.raises(TaskFailure, match=f"{text}.*add it>=999.1 to the task's `requires`"):
        require_package(name, (999, 1), "it")


@pytest.mark.parametrize(("end", "text"), [("exit 3", "exit code 3"), ("exec sleep 600", "within")])
def test_a_daemon_that_does_not_start_is_reported_with_its_last_error(end, text):
    script = f"echo starting; echo no agent; echo '  at Main.java'; {end}"
    daemon = daemons.Daemon(Program("the head", ["sh", "-c", script], "ready"), {}, "/")
    try:
        until(lambda: len(daemon._last_lines) == 3)
        if "sleep" in end:
            daemon._deadline = 0
        with pytest.raises(TaskFailure, match=f"the head .*{text}.*: no agent$"):
            until(daemon.check)
    finally:
        daemon.kill()


def test_the_log_of_a_failed_start_has_the_cause_of_a_long_traceback(capfd):
    script = "echo PermissionError; seq -f '  frame %g' 150; echo failed; exit 1"
    daemon = daemons.Daemon(Program("the head", ["sh", "-c", script], "ready"), {}, "/")
    until(lambda: "failed" in daemon._last_lines.copy())
    with pytest.raises(TaskFailure, match=r"failed$"):
        until(daemon.check)
    assert "PermissionError" in capfd.readouterr().err


def test_a_start_is_repeated_only_as_often_as_allowed(tmp_path):
    program = Program("the head", ["sh", "-c", "printf x >>starts"], "ready", restarts=2)
    with pytest.raises(TaskFailure, match="the head ended"):
        until(daemons.Daemons([program], {}, str(tmp_path)).advance)
    assert (tmp_path / "starts").read_text() == "xxx"


def context(path, secret, is_server):
    write_key(str(path), secret, make_certificate(secret))
    return tls_context(str(path), is_server=is_server)


def test_a_peer_with_another_secret_is_refused(tmp_path):
    server, client = context(tmp_path / "a", "one", True), context(tmp_path / "b", "two", False)
    client.verify_mode = ssl.CERT_NONE
    with listen(LOOPBACK) as listener, ThreadPoolExecutor() as pool:
        accepted = pool.submit(lambda: link.secure(listener.accept()[0], server))
        with link.secure(socket.create_connection(listener.getsockname()), client):
            assert "certificate verify failed" in str(accepted.exception(PATIENCE))


def test_the_relay_carries_both_directions_at_once(tmp_path):
    server, client = context(tmp_path / "a", "one", True), context(tmp_path / "b", "one", False)
    data = os.urandom(3_000_001)

    def relay(plain, tls, local):
        with link.secure(plain, tls) as remote, local:
            link.relay(remote, local)

    def read(end):
        with end.makefile("rb") as file:
            return file.read(len(data))

    (left, inner_left), (right, inner_right) = socket.socketpair(), socket.socketpair()
    with listen(LOOPBACK) as listener, ThreadPoolExecutor(6) as pool, left, right:
        pool.submit(relay, socket.create_connection(listener.getsockname()), client, inner_left)
        pool.submit(relay, listener.accept()[0], server, inner_right)
        for end in (left, right):
            end.settimeout(PATIENCE)
            pool.submit(end.sendall, data)
        assert all(each == data for each in pool.map(read, (left, right)))


def test_a_helper_works_once_the_head_is_ready_and_is_given_up_when_it_leaves(tmp_path):
    place = Place(folder=str(tmp_path), scratch=str(tmp_path), cpus=1, memory=1, certificate="")
    member = Member(engine="dask", place=place, secret="one", cwd="/", head_port=7)
    client = context(member.key_file, "one", False)
    port = HelperPort(member)
    with listen(LOOPBACK) as listener, ThreadPoolExecutor() as pool:
        pool.submit(lambda: port._serve(listener.accept()[0]))
        with link.secure(socket.create_connection(listener.getsockname()), client) as helper:
            link.send(helper, link.Hello(1, "status"))
            assert link.receive(helper, link.Welcome).head_port == 7
            for step in ("wait", "work"):
                port.is_head_ready = step == "work"
                link.send(helper, link.Status())
                assert link.receive(helper, link.Order).step == step
    assert port.lost == {1: "has ended"}
    port._serve_status(returning := Mock(), 1)
    assert not returning.mock_calls


@pytest.mark.parametrize(
    ("uri", "user", "is_own"),
    [
        ("http://127.0.0.1:9", TASK_USER, True),
        (f"http://{TASK_USER}:p@127.0.0.1:9", "", True),
        ("http://127.0.0.1:9", "ann", False),
        ("http://mlflow.example:9", TASK_USER, False),
        ("http://127.0.0.1:x", TASK_USER, False),
    ],
)
def test_helpers_only_get_the_settings_of_the_tasks_own_mlflow(monkeypatch, uri, user, is_own):
    settings = {"MLFLOW_TRACKING_URI": uri, "MLFLOW_TRACKING_USERNAME": user}
    monkeypatch.setattr(helper_mlflow, "os", Mock(environ={**settings, "OTHER": "x"}))
    assert helper_mlflow.own_settings() == (settings if is_own else {})


@pytest.mark.parametrize(
    ("states", "seconds", "text"),
    [
        ({1: "LOST"}, 10, "was lost before it joined"),
        ({1: "FAILED"}, 10, "was lost before it joined"),
        ({1: "RUNNING"}, 80, "has not connected to a:1"),
        ({1: "STARTING"}, 1810, "has not started"),
        ({}, 1810, "has not started"),
    ],
)
def test_only_a_helper_that_may_be_preparing_is_awaited_for_long(states, seconds, text):
    roll = RollCall("a:1", lambda: states, 0)
    for now in range(0, seconds + 1, 10):
        assert not roll.absent
        roll.check([1], now)
    assert text in roll.absent[1]


@pytest.mark.parametrize("size", [{"nodes": 2}, {"engine": "ray", "cpu": 1000, "memory": 10**9}])
def test_a_kernel_needs_both_an_engine_and_its_size(size):
    with pytest.raises(InvalidInput, match="size of"):
        check_engine(InterpreterSetup(**size))


def test_a_scheduled_notebook_has_the_cluster_of_its_kernel():
    asked = b'{"engine": "ray", "nodes": 3, "cpu": 2, "memory": "4G"}'
    content = b'{"metadata": {"grampus_interpreter": %s}}' % asked
    scheduled = note_workflow._task("a.ipynb", content, (), None, None, None)
    setup = InterpreterSetup(engine="ray", nodes=3, cpu=2000, memory=4 * 10**9)
    for task in (scheduled, *own_workflow("default", setup).tasks):
        assert (task.engine, task.nodes, task.resources.cpu, task.slots) == ("ray", 3, 2000, 1)
    assert not list(check_resources(scheduled))


def note_task(**settings):
    content = json.dumps({"metadata": {"grampus_interpreter": settings}}).encode()
    return note_workflow._task("a.ipynb", content, (), None, None, None)


def test_spark_gets_the_jars_of_a_kernel_and_of_its_scheduled_notebook(monkeypatch):
    jars = ("io.delta:delta:4", "lib/a.jar", "/opt/b.jar", "https://example.com:8/c.jar")
    (kernel,) = own_workflow("default", InterpreterSetup(engine="spark", jars=jars)).tasks
    for task in (kernel, note_task(engine="spark", jars=jars)):
        monkeypatch.setenv("ENGINE_JARS", task.env["ENGINE_JARS"])
        assert spark._jars(Mock(cwd="/notes")) == {
            "spark.jars.packages": "io.delta:delta:4",
            "spark.jars": "/notes/lib/a.jar,/opt/b.jar,https://example.com:8/c.jar",
        }


def test_jars_need_spark_and_are_never_templates():
    with pytest.raises(InvalidInput, match="only a Spark cluster"):
        check_engine(InterpreterSetup(jars=("a.jar",)))
    with pytest.raises(InvalidInput, match="only a Spark cluster"):
        note_task(engine="ray", jars=["a.jar"])
    with pytest.raises(InvalidInput, match="jars"):
        note_task(engine="spark", jars=["{{secrets.key}}"])


@pytest.mark.parametrize(
    ("files", "is_in_folder"),
    [((), False), (("out",), False), (("ray_results",), True), (("./ray_results/*",), True)],
)
def test_one_node_of_ray_saves_in_the_folder_only_if_files_asks_for_it(files, is_in_folder):
    assert ray._saves_in_folder(Mock(files=files, place=Mock(nodes=1))) == is_in_folder


def test_a_mistyped_dashboard_setting_is_refused(monkeypatch):
    monkeypatch.setenv("ENGINE_DASHBOARD", "of")
    host = Mock()
    host.spec.task = Task("job", Shell("true"), engine="dask", resources=Resources(10**9, 1000))
    with ExitStack() as stack, pytest.raises(TaskFailure, match="write on or off"):
        attempt._describe_member(host, stack)


def packet(size):
    return size.to_bytes(4) + b"x" * size


@pytest.mark.parametrize("step", [1, 2, 3, 5, 7, 1000])
def test_packets_are_counted_wherever_the_stream_is_cut(step):
    data, counter = memoryview(b"".join(map(packet, [5, 0, 300, 1, 9]))), PacketCounter()
    for start in range(0, len(data), step):
        counter.add(data[start : start + step])
    assert counter.count == 5


def test_a_server_that_reads_ahead_gets_only_a_small_backlog():
    (client, remote), (local, server) = socket.socketpair(), socket.socketpair()
    request, count, received, answered = packet(8000), 500, 0, 0
    with remote, local, ThreadPoolExecutor(3) as pool, client, server:
        client.settimeout(PATIENCE)
        pool.submit(link.relay, remote, local, is_to_server=True)
        pool.submit(client.sendall, request * count)
        while answered < count:
            assert select.select([server], [], [], PATIENCE)[0]
            while select.select([server], [], [], 0.02)[0]:
                received += len(server.recv(1 << 20))
            backlog = received // len(request) - answered
            assert backlog < 140
            server.sendall(packet(1) * backlog)
            answered += backlog


def test_a_trial_that_cannot_reach_its_storage_fails_the_task_on_member_0(tmp_path, monkeypatch):
    helper, head = Mock(loss_file=tmp_path / "loss"), Mock()
    monkeypatch.setenv(ray_calls.LOSS_VARIABLE, str(helper.loss_file))
    assert Supervisor._read_loss(Mock(_member=helper)) == ""
    with pytest.raises(RuntimeError):
        ray_calls._check_storage(Mock(side_effect=RuntimeError), Mock(storage_fs_path="/trials"))
    status = link.Status(loss=Supervisor._read_loss(Mock(_member=helper)))
    Supervisor._report_losses_of_helpers(head, Mock(statuses={1: link.Status(), 2: status}))
    assert "can't reach /trials" in head._report_loss.call_args.args[0]
