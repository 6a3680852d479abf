"""What sensors, deferred tasks and virtualenv operators do, with stand-ins for Airflow."""

import os
import subprocess
import sys
import venv
from datetime import timedelta
from functools import cached_property
from types import ModuleType, SimpleNamespace
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from grampus.domain.airflow.dates import to_datetime
from grampus.domain.airflow.facts import DagFacts, FileFacts, Settings, TaskFacts
from grampus.domain.airflow.requests import HandOver
from grampus.domain.airflow.waiting import MAX_STATE, frees_slots
from grampus.sdk.deploying.airflow.translation import Folder, translate
from grampus.tasks.airflow import library, virtualenvs
from grampus.tasks.airflow.engine import deferral
from grampus.tasks.airflow.engine.attempt import Attempt
from grampus.tasks.airflow.engine.deferral import Deferral, HandedOver, pass_on, take_over
from grampus.tasks.airflow.poking import count_earlier_turns, save_first_look, take_one_turn
from grampus.tasks.airflow.triggers import held_by

DEFERRAL = Deferral(trigger="a.Job", trigger_arguments={}, method="m", arguments={}, started=1)
SENSOR = """
count, seen = 0, dict(files=[])
def counter(n=0):
    def add():
        nonlocal n
        n += 1
    return add
add = counter()
class Sensor:
    on_execute_callback = _pre_execute_hook = execution_timeout = None
    timeout = 100
    hook = cached_property(lambda self: object())
    def _get_next_poke_interval(self): return 5
    def poke(self):
        global count
        {poke}
    {more}
"""


@pytest.mark.parametrize(
    ("poke", "more", "leaves"),
    [
        ("pass", "", True),
        ("self.hook; self._log = 1", "", True),
        ("pass", "import weakref; group = weakref.proxy(weakref)", True),
        ("self.cache.add_note('x')", "cache = OSError()", True),
        ("Sensor.numbers = None", "numbers = iter(())", False),
        ("client.submit()", "", False),
        ("from client import submit; submit()", "", False),
        ("pass", "poke = client.submit", False),
        ("pass", "def __init__(self): self.check = client.submit", False),
        ("pass", "def __init__(self): self.on_failure_callback = client.submit", True),
        ("self.job", "job = cached_property(lambda self: 1)", False),
        ("self.job()", "import functools; job = functools.cache(lambda self: 1)", False),
        ("self.job = 1", "", False),
        ("Sensor.job = 1", "", False),
        ("count += 1", "", False),
        ("seen['files'].append(1)", "", False),
        ("add()", "", False),
        ("next(self.numbers)", "numbers = iter(range(9))", False),
        ("pass", "def execute(self): pass", False),
        ("pass", "on_execute_callback = print", False),
        ("pass", "mode = property()", False),
    ],
)
def test_only_a_sensor_whose_poke_leaves_no_trace_gives_way(
    monkeypatch, capsys, poke, more, leaves
):
    monkeypatch.setitem(sys.modules, "client", client := ModuleType("client"))
    client.__file__ = "/site-packages/client.py"
    exec("jobs = []\ndef submit(*_): jobs.append(1)", vars(client))
    names = {"__name__": "dag", "client": client, "cached_property": cached_property}
    exec(SENSOR.format(poke=poke, more=more), names)
    take_one_turn(sensor := names["Sensor"](), InterruptedError)
    sensor.poke()
    if leaves:
        with pytest.raises(InterruptedError):
            sensor._get_next_poke_interval()
    else:
        assert sensor._get_next_poke_interval() == 5
        sensor.poke()
        assert sensor._get_next_poke_interval() == 5
    assert ("new process" in capsys.readouterr().err) == leaves


@pytest.mark.parametrize(
    ("gave_way", "waited", "left"),
    [(True, 70, (30, 130)), (True, 900, (0, 5)), (False, 70, (100, 200))],
)
def test_a_sensors_timeouts_cover_its_turns_and_it_stays_for_their_end(gave_way, waited, left):
    names = {"__name__": "dag", "cached_property": cached_property}
    exec(SENSOR.format(poke="pass", more=""), names)
    take_one_turn(sensor := names["Sensor"](), InterruptedError)
    sensor.execution_timeout = timedelta(seconds=200)
    saved = save_first_look(attempt([], is_crowded=gave_way), to_datetime(0))
    count_earlier_turns(sensor, saved, waited * 1000)
    sensor.poke()
    assert not gave_way or sensor._get_next_poke_interval() == 5
    sensor.poke()
    assert (sensor.timeout, sensor.execution_timeout.seconds) == left


def test_an_operator_that_is_no_sensor_takes_no_turns():
    take_one_turn(operator := type("Operator", (), {})(), InterruptedError)
    assert not hasattr(operator, "poke")


def attempt(sent, **position):
    cluster = Mock(hand_over=sent.append, read_hand_over=lambda: sent[0], memory=lambda: "memory")
    return Attempt(spec=None, step=None, cluster=cluster, can_hand_over=True, **position)


@pytest.mark.parametrize(
    ("fields", "phase", "due"),
    [
        ({"limit": 7}, "trigger", 0),
        ({"moment": 9}, "trigger", 9),
        ({"moment": 9, "limit": 7}, "trigger", 7),
        ({"moment": 9, "holds": ("pool",)}, "trigger", 0),
        ({"moment": 9, "has_fired": True}, "resume", 0),
    ],
)
def test_the_next_attempt_gets_the_deferral(fields, phase, due):
    sent, given = [], replace(DEFERRAL, **fields)
    with pytest.raises(HandedOver):
        pass_on(attempt(sent), given)
    assert (sent[0].phase, sent[0].due, sent[0].holds) == (phase, due, given.holds)
    assert sent[0].is_timer == ("moment" in fields)
    following = attempt(sent, phase=phase)
    assert take_over(following) == given
    following.cluster.recall.assert_called_once_with("memory")
    assert sent[1:] == ([HandOver("")] if phase == "resume" else [])


def test_an_attempt_that_is_early_leaves_at_once(monkeypatch):
    monkeypatch.setattr(deferral, "time", Mock())
    with pytest.raises(HandedOver):
        take_over(attempt([], phase="start", due=2**52))
    sent = []
    assert take_over(attempt(sent, phase="start", due=1)) is None
    assert sent == [HandOver("")]


def test_a_state_that_is_too_large_stays_in_its_process_with_a_warning(monkeypatch):
    monkeypatch.setattr(deferral, "warn", warn := Mock())
    large = replace(DEFERRAL, xcom={"rows": os.urandom(MAX_STATE).hex()})
    pass_on(attempt(sent := [], phase="trigger"), large)
    assert (sent, warn.call_count) == ([HandOver("")], 1)


@pytest.mark.parametrize(
    ("version", "pool", "limit", "held"),
    [
        ("3.1.8", "a", 1, ()),
        ("3.2.1", "a", 1, ()),
        ("3.2.2", "a", 1, ("limits",)),
        ("3.3.2", "db", None, ("pool",)),
    ],
)
def test_a_deferred_task_holds_what_its_airflow_counts(monkeypatch, version, pool, limit, held):
    monkeypatch.setattr(library, "version", lambda: version)
    task = Mock(pool=pool, max_active_tis_per_dag=None, max_active_tis_per_dagrun=limit)
    assert held_by(task, Settings(3, include_deferred=("db",))) == held


@pytest.mark.parametrize(("airflow", "version"), [(2, "2.10.5"), (3, "3.3.2")])
def test_a_waiting_task_needs_no_slot(airflow, version):
    uses = ("deferrable", f"a mapped branch in Airflow {version[0]}")
    dag = DagFacts("w", (TaskFacts("a", decides=True, pokes=True, uses=uses),))
    files, accept = [FileFacts("w.py", (dag,), library=version)], {"deferred_keeps_slot": None}
    (new,) = translate(files, Folder(Settings(airflow)))
    assert ([each.difference for each in new.findings], new.workflow) == (["mapped_branches"], None)
    (deployed,) = translate(files, Folder(Settings(airflow), accept=accept, workflows=["w"]))
    (task,) = deployed.workflow.tasks
    assert (task.slots, frees_slots(task)) == (0, True)


@pytest.mark.parametrize("inherits", [True, False])
def test_a_virtualenv_sees_the_projects_packages_if_it_asks(tmp_path, monkeypatch, inherits):
    tools = SimpleNamespace(
        execute_in_subprocess=lambda folder: venv.create(folder, symlinks=True),
        prepare_virtualenv=lambda folder, *more: tools.execute_in_subprocess(folder),
    )
    operators = SimpleNamespace(prepare_virtualenv=None)
    monkeypatch.setitem(sys.modules, "airflow.operators.python", operators)
    monkeypatch.setitem(sys.modules, "airflow.utils.python_virtualenv", tools)
    monkeypatch.setattr(os, "environ", {})
    virtualenvs.share_packages()
    operators.prepare_virtualenv(str(tmp_path), "python", inherits)
    command = [tmp_path / "bin/python", "-c", "import cronsim"]
    assert (subprocess.run(command, env={}, capture_output=True).returncode == 0) == inherits
