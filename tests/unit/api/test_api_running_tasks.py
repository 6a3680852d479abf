"""Who may enter a running task, and what a running task may ask for."""

from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from grampus.api import attempt_credentials, opened_ports
from grampus.api.metrics.gpu_metrics import render_gpus
from grampus.api.notes.owners import Owner
from grampus.api.rights.rights import Rights
from grampus.api.routes.airflow import attempts, variables
from grampus.api.routes.runs import calls, visits
from grampus.domain.access.caller import NODE_USER, Caller, CallerKind, node_caller
from grampus.domain.access.roles import Grant, Role
from grampus.domain.airflow.requests import Item, ReadXComs, SetVariable
from grampus.domain.flow.calls import WAIT_S, Changes
from grampus.domain.resources.room import Gpu, GpuRoom, Room, WorkerRoom
from grampus.domain.run import IN_MEMORY_LIMIT, AttemptState, TaskState, Value
from grampus.domain.service import WORKBENCH
from grampus.errors import Forbidden, NotFound, Refused, TooLarge
from grampus.protocol import PortOpened
from tests.support.looped import looped


def backend_with(**answers):
    """The answers are named like their queries, and may be functions of the arguments."""

    def query(function, *args):
        answer = answers[function.__name__]
        return answer(*args) if callable(answer) else answer

    backend = AsyncMock(clock=Mock(now=lambda: 0))
    backend.reads.query.side_effect = backend.reads.query_on_loop.side_effect = query
    return backend


def rights(user="ada", pattern="ml_*", role=Role.AUTHOR):
    caller = Caller(kind=CallerKind.TOKEN, name=user, user=user, grants=(Grant(role, pattern),))
    return Rights(caller, role)


def run_of_ada(workflow="ml_a"):
    return backend_with(
        run=SimpleNamespace(workflow=workflow, version=3),
        read_scope=SimpleNamespace(user="ada", pattern="ml_*"),
        workflow=lambda name, version: SimpleNamespace(definition=(name, version)),
    )


ADMIN = Rights(node_caller(), Role.AUTHOR)


@looped
async def test_the_author_enters_with_the_rights_that_the_runs_version_needs(monkeypatch):
    monkeypatch.setattr(visits, "check_named", check := Mock())
    assert await visits._admit(run_of_ada(), rights(), "r") == "ml_*"
    assert await visits._admit(run_of_ada(), ADMIN, "r") == ""
    check.assert_called_once_with(rights(), ("ml_a", 3))


@pytest.mark.parametrize(
    ("visitor", "run", "text"),
    [
        (rights("bob"), {}, "only its author, ada, and admins"),
        (rights(pattern="ml_a"), {}, "the tasks of this run have rights on ml_"),
        (ADMIN, {"workflow": WORKBENCH}, "belongs to the Workbench"),
    ],
)
@looped
async def test_who_may_not_enter(visitor, run, text):
    with pytest.raises(Refused, match=text):
        await visits._admit(run_of_ada(**run), visitor, "r")


def enter_kernel(caller, person="ada", is_narrowed=False):
    backend = backend_with(read_interpreter=SimpleNamespace(setup=SimpleNamespace(person=person)))
    return visits._admit_command(Owner(backend, caller, True, is_narrowed), Mock(), "r")


@looped
async def test_only_its_owner_enters_a_kernel_with_the_rights_to_start_it():
    ada, admin = rights().caller, ADMIN.caller
    await enter_kernel(ada)
    await enter_kernel(admin, NODE_USER)
    for caller, person in (
        (rights("bob").caller, "ada"),
        (admin, "ada"),
        (rights("").caller, NODE_USER),
    ):
        with pytest.raises(Forbidden, match=f"only its owner, {person},"):
            await enter_kernel(caller, person)
    with pytest.raises(Forbidden, match="limited by --role"):
        await enter_kernel(ada, is_narrowed=True)
    with pytest.raises(Forbidden, match="outside the reserved group"):
        await enter_kernel(Mock(user="ada", patterns=ada.patterns, is_barred="ml_*".__eq__))


def test_the_id_of_a_command_is_useless_to_other_users_and_runs():
    asked = [("ada", "r"), ("bob", "r"), ("ada", "other")]
    assert len({visits._name_at_worker(rights(user), run, "id") for user, run in asked}) == 3


def with_task(*states, state="RUNNING", **fields):
    tried = [SimpleNamespace(n=n, state=AttemptState[x], ended=1) for n, x in enumerate(states)]
    fields = {"members": 0, "elements": None, "sub_run": ""} | fields
    task = SimpleNamespace(attempts=tried, state=TaskState[state], **fields)
    return backend_with(task=lambda run, name: task if name == "t" else None)


@pytest.mark.parametrize(("name", "members"), [("t", 0), ("t.0", 2)])
@looped
async def test_the_latest_attempt_is_entered(name, members):
    backend = with_task("FAILED", "RUNNING", members=members)
    assert (await visits._find_attempt(backend, "r", name)).n == 1


@pytest.mark.parametrize(
    ("name", "states", "fields", "text"),
    [
        ("t.0", ["RUNNING"], {}, "has no task t.0"),
        ("t", ["FAILED"], {"state": "FAILED"}, "has ended"),
        ("t", [], {"elements": 0}, "choose an element"),
        ("t", [], {"sub_run": "s"}, "waits for run s"),
        ("t", ["FAILED"], {"state": "READY"}, r"right now \(READY\)"),
    ],
)
@looped
async def test_why_a_task_cannot_be_entered(name, states, fields, text):
    with pytest.raises((NotFound, Refused), match=text):
        await visits._find_attempt(with_task(*states, **fields), "r", name)


@pytest.mark.parametrize(
    ("then", "refusal"), [("RUNNING", None), ("FAILED", "FAILED"), ("STARTING", "STARTING")]
)
@looped
async def test_a_visitor_waits_a_while_for_a_starting_attempt(monkeypatch, then, refusal):
    backend = with_task("STARTING")
    (attempt,) = (await backend.reads.query(visits.RunQueries.task, "r", "t")).attempts
    attempt.ended = None

    async def sleep(seconds):
        attempt.state = AttemptState[then]

    monkeypatch.setattr(visits, "asyncio", SimpleNamespace(sleep=sleep))
    with pytest.raises(Refused, match=refusal) if refusal else nullcontext():
        assert await visits._find_attempt(backend, "r", "t") is attempt


async def open_port(ports, session=1, n=1, port=80, owner="ada"):
    return await ports.open(SimpleNamespace(worker="w", session=session, n=n), port, owner, "ml_*")


@pytest.mark.parametrize("other", [{"session": 2}, {"n": 2}, {"port": 81}, {"owner": "bob"}])
@looped
async def test_each_port_of_each_visitor_has_its_own_name_up_to_a_limit(monkeypatch, other):
    monkeypatch.setattr(opened_ports, "MAX_PORTS", 2)
    ports = opened_ports.OpenedPorts(on_change=(changed := Mock()))
    ports.visit = AsyncMock(return_value=PortOpened("relay"))
    first, second = await open_port(ports), await open_port(ports, **other)
    assert await open_port(ports) == first != second
    assert (ports.owner_of(first), ports.confirmed[first].scope) == ("ada", "ml_*")
    assert changed.call_count == 2
    with pytest.raises(Refused, match="already has 2 open ports"):
        await open_port(ports, port=99)


@looped
async def test_a_port_is_served_only_while_its_worker_confirms_it(monkeypatch):
    monkeypatch.setattr(opened_ports, "_CHECK_S", 0)
    relays = []
    ports = opened_ports.OpenedPorts(
        on_change=lambda: relays.append([each.relay for each in ports.confirmed.values()])
    )
    answers = [
        PortOpened("a"),
        PortOpened("b"),
        Refused("closed"),
        PortOpened("b"),
        NotFound("end"),
    ]
    ports.visit = AsyncMock(side_effect=answers)
    name = await open_port(ports)
    await ports._watch(name)
    assert (relays, ports.owner_of(name)) == ([["a"], ["b"], [], ["b"], []], None)


@pytest.mark.parametrize(
    ("method", "path", "only_reads", "expected"),
    [
        ("POST", "/api/v1/mlflow/runs", False, True),
        ("POST", "/api/v1/mlflow/runs", True, False),
        ("GET", "/api/v1/mlflow/runs", True, True),
        ("PUT", "/api/v1/calls/arguments/a", False, True),
        ("POST", "/api/v1/airflow", False, True),
        ("GET", "/api/v1/variables/a", False, False),
        ("GET", "/api/v1/runs/r/tasks/t", False, True),
        ("GET", "/api/v1/runs/r/tasks/other", False, False),
    ],
)
def test_what_an_attempt_may_use_without_users(method, path, only_reads, expected):
    attempt = SimpleNamespace(
        workflow="w", run="r", task="t", runs_note=False, only_reads_models=only_reads
    )
    assert attempt_credentials._may_use(attempt, method, path) == expected


def with_variable(scopes):
    items = [SimpleNamespace(scope=scope, kind=kind) for scope, kind in scopes.items()]
    backend = backend_with(sealed_items=items, has_version=True, is_earlier=True)
    backend.vault.read_variable = lambda name, scope: "value"
    return backend


@pytest.mark.parametrize(
    ("scopes", "value", "stored", "deleted"),
    [
        ({"hr_*": "secret variable"}, "", [("ml_*", "variable", "")], []),
        ({"*": "variable", "ml_a": "secret variable"}, "v", [("ml_a", "secret variable", "v")], []),
        ({"*": "variable", "ml_a": "variable"}, None, [], ["ml_a"]),
        ({"hr_*": "variable"}, None, [], []),
    ],
)
@looped
async def test_a_task_changes_the_variable_that_it_would_read(scopes, value, stored, deleted):
    backend, task = with_variable(scopes), rights(role=Role.OPERATOR)
    await attempts._set_variable(backend, task, Mock(workflow="ml_a"), SetVariable("v", value))
    assert [call.args[1:4] for call in backend.vault.put_variable.await_args_list] == stored
    assert [call.args[0].scope for call in backend.propose.await_args_list] == deleted


@looped
async def test_a_task_cannot_delete_a_shared_variable():
    backend, task = with_variable({"*": "variable"}), rights(role=Role.OPERATOR)
    with pytest.raises(Forbidden, match="shared with other workflows"):
        await attempts._set_variable(backend, task, Mock(workflow="ml_a"), SetVariable("v", None))


@looped
async def test_people_cannot_read_a_variable_that_is_or_may_be_secret():
    backend = with_variable({"a": "variable", "b": "secret variable"})
    assert await variables.read_item(backend, "variable", "v", "a") == Item("value", ())
    for scope in ("b", "unlisted"):
        with pytest.raises(Refused, match="only tasks can read it"):
            await variables.get_variable(backend, "v", scope)


@pytest.mark.parametrize("excess", [0, 1])
@looped
async def test_the_xcoms_of_all_elements_count_towards_the_limit(excess):
    sizes = IN_MEMORY_LIMIT - 5, 5 + excess
    backend = backend_with(
        read_xcoms={n: Value("json", b"1", None, x) for n, x in enumerate(sizes)}
    )
    with pytest.raises(TooLarge) if excess else nullcontext():
        await attempts._read_xcoms(backend, ReadXComs("r", "t"))


@pytest.mark.parametrize(
    ("outcomes", "due", "is_woken", "waits", "ends_timer"),
    [
        (4, None, False, [], False),
        (3, None, False, [1] * WAIT_S, False),
        (3, 499, False, [0.5], True),
        (3, 499, True, [0.5], False),
        (3, 2000 * WAIT_S, False, [1] * WAIT_S, False),
    ],
)
@looped
async def test_how_long_a_driver_waits_for_outcomes(outcomes, due, is_woken, waits, ends_timer):
    backend = backend_with(read_page="page")
    backend.propose.return_value = [(outcomes, due)]
    waiter = Mock(closed=False, wait=AsyncMock(return_value=is_woken))
    state = Mock(backend=backend, notifier=Mock(watch=lambda *_, **__: nullcontext(waiter)))
    asked = Mock(changes=Mock(is_empty=False, calls=[]), waits=True, known_outcomes=3)
    asked.patience.if_full = 2 * WAIT_S
    assert await calls._exchange(state, "r", 1, asked) == "page"
    assert [call.args[0] for call in waiter.wait.await_args_list] == waits
    added = [call.args[0].changes for call in backend.propose.await_args_list]
    assert added == [asked.changes] + [Changes()] * ends_timer


def test_the_gpus_of_a_worker_are_counted_once_by_state():
    gpu = Gpu("u", 0, "H100", 1)
    gpus = (
        GpuRoom(gpu),
        GpuRoom(gpu, is_duplicate=True),
        *[GpuRoom(gpu, ("task",))] * 2,
        *[GpuRoom(gpu, ("task",), idle_since=0)] * 3,
        GpuRoom(Gpu("u", 0, "H100", 1, "broken"), ("task",)),
    )
    room = Room({1: WorkerRoom(gpus=gpus), 2: WorkerRoom(), 3: WorkerRoom(gpus=gpus)})
    counts = {"free": 1, "booked": 2, "idle": 3, "foreign": 0, "broken": 1}
    assert render_gpus(room, {1: "a", 2: "b"}).splitlines()[2:] == [
        f'grampus_gpus{{worker="a",state="{state}"}} {count}' for state, count in counts.items()
    ]
