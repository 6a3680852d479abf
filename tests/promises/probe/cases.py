"""The kinds of tasks and starts that are compared, and the project that has them."""

import json
import os
import shutil
from pathlib import Path
from typing import NamedTuple

#: A case with this prefix belongs to a team, and runs with isolation.
TEAM = "team_"
#: The bytes in each dataset. Small and large ones have been treated differently.
DATASETS = {"small": 10, "large": 3_000_000}
MODIFIED = 1_700_000_000


class Case(NamedTuple):
    #: Its options in a workflow file. OWN_ stands for the prefix of its team, if it has one.
    task: dict
    #: It is repeated until it has started in this way.
    start: str = ""
    state: str = "SUCCEEDED"
    #: Either a "workflow" with that task, a "service", or a "dynamic" workflow.
    kind: str = "workflow"


def shell(function, **options):
    return {"shell": f"exec python probe.py {function}", **options}


def python(function, **options):
    return {"python": f"probe:{function}", **options}


SMALL, LARGE = {"OWN_small": "dataset"}, {"OWN_large": "dataset"}
BOOKED = {"resources": {"memory": "1G"}, "checkpoints": True}
#: They run in this order. A later reader would see what an earlier one has left in its copy.
CASES = {
    "shell": Case(shell("work")),
    "cold": Case(python("work")),
    "warm_module": Case(python("look"), start="module"),
    "warm_libraries": Case({"python": "with_library:look", "stall": "9m"}, start="libraries"),
    "reuse": Case(python("look", reuse=True), start="reuse"),
    "interpreter": Case({"python": {"call": "probe:work", "interpreter": "python3"}}),
    "own_path": Case(shell("work", env={"PYTHONPATH": "lib"})),
    "booked": Case(shell("work", **BOOKED)),
    "cached": Case(python("look", cache=True)),
    "mlflow": Case(python("look", mlflow=True)),
    "image": Case(python("work", image="acme/train:7", mounts=["OUTSIDE"])),
    "map": Case(shell("work", map=[1, 2], max_parallel=1)),
    "retried": Case(shell("fail", retry={"max": 1, "delay": "1s"}), state="FAILED"),
    "cancelled": Case(shell("stay", grace="5m"), state="CANCELLED"),
    "small_reader": Case(shell("work", reads=SMALL)),
    "large_reader": Case(shell("work", reads=LARGE)),
    "small_reader_again": Case(python("work", reads=SMALL)),
    "large_reader_again": Case(python("work", reads=LARGE)),
    "small_renamer": Case(shell("rename", reads=SMALL, retry=0)),
    "large_renamer": Case(shell("rename", reads=LARGE, retry=0)),
    "small_writer": Case(shell("work", writes=SMALL)),
    "large_writer": Case(python("work", writes=LARGE)),
    "model": Case(python("draw", env={"MODEL": "OWN_noise@1"})),
    "score": Case({"score": {"model": "OWN_noise@1", "in": "OUTSIDE/x.csv", "out": "REPORTS/out"}}),
    "notebook": Case({"notebook": {"file": "cells.ipynb"}}),
    "sql": Case({"sql": {"url": "sqlite://", "statement": "SELECT 1.5 AS a, NULL AS b"}}),
    "http": Case({"http": {"url": "ECHO/path?a=1", "method": "POST", "json": {"a": "ü"}}}),
    "wait": Case({"wait": {"file": "OUTSIDE/*.csv"}}),
    "dynamic": Case({}, kind="dynamic"),
    "service": Case(shell("stay", grace="5m"), kind="service"),
    "gang": Case(shell("work", nodes=2)),
}
FULL = [*CASES, *(TEAM + name for name in CASES)]
SHORT = [
    "shell", "cold", "warm_module", "cancelled", "small_reader", "large_reader", "large_renamer",
    "large_writer", "model", "gang", "team_shell", "team_large_reader",
]  # fmt: skip

#: Services aren't deployed with the rest, because they would start at once.
_FILES = {"workflow": "flows/{}.yaml", "dynamic": "flows/{}.py", "service": "services/{}.yaml"}
_MODEL = """
import os, random
import numpy
import probe

def predict(x):
    if os.environ.get("PROBE", "").endswith("score") and not probe.CALLS:
        probe.look()
    return x + numpy.random.normal() + random.random()
"""
_DYNAMIC = """
import probe
from grampus import task, workflow

@task(env={{"PROBE": "REPORTS"}})
def call():
    probe.work()

@workflow(dynamic=True)
def {name}():
    call()
"""
_CELL = {"cell_type": "code", "id": "a", "metadata": {}, "outputs": [], "execution_count": None}
_NOTEBOOK = {
    "cells": [_CELL | {"source": "import probe; probe.work()"}],
    "metadata": {},
    "nbformat": 4,
    "nbformat_minor": 5,
}


def case_of(name):
    return CASES[name.removeprefix(TEAM)]


def write_tree(folder, size):
    (folder / "part").mkdir(parents=True)
    (folder / "part/filler.txt").write_text("x" * size)
    (folder / "rows.txt").write_text("rows")
    (folder / "run.sh").write_text("#!/bin/sh\n")
    for path in (*folder.rglob("*"), folder):
        path.chmod(0o640 if path.suffix == ".txt" else 0o750)
        os.utime(path, (MODIFIED, MODIFIED))
    return folder


def _definition(name):
    case = case_of(name)
    if case.kind == "dynamic":
        return _DYNAMIC.format(name=name)
    task = dict(case.task)
    if task.keys().isdisjoint({"sql", "http", "wait"}):
        task["env"] = task.get("env", {}) | {"PROBE": "REPORTS"}
    fields = task if case.kind == "service" else {"tasks": {"it": task}}
    return json.dumps({case.kind: name, **fields})


def write_project(folder, names, outside, echo):
    """Each case reports to its folder in `outside`. `echo` is the URL of a web server."""
    shutil.copytree(Path(__file__).with_name("project"), folder)
    write_tree(folder / "deployed", DATASETS["small"])
    (folder / "grampus.yaml").write_text("project: probe\nformat: 2\nworkflows: [flows]\n")
    (folder / "with_library.py").write_text("import numpy\nfrom probe import look\n")
    (folder / "noise.py").write_text(_MODEL)
    (folder / "cells.ipynb").write_text(json.dumps(_NOTEBOOK))
    (outside / "x.csv").write_text("x\n1.0\n")
    for part in ("flows", "services"):
        (folder / part).mkdir()
    for name in names:
        text, prefix = _definition(name), TEAM if name.startswith(TEAM) else ""
        values = {"OWN_": prefix, "REPORTS": outside / name, "OUTSIDE": outside, "ECHO": echo}
        for placeholder, value in values.items():
            text = text.replace(placeholder, str(value))
        (folder / _FILES[case_of(name).kind].format(name)).write_text(text)
