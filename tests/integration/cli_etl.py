"""The workflow `etl` on a node, whose tasks end as a test wants."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

from grampus.domain.run import AttemptState, Value
from grampus.domain.workflow import Param, Retry, Shell, Task, Workflow
from grampus.sdk.client import Client
from grampus.sdk.loading import loaded as loading
from tests.integration.cli_node import Node, Play, Puppet, all_succeed


def Loaded(workflow: Workflow, bundle: bytes | None = None) -> loading.Loaded:
    """Returns a workflow as `sdk.loading.load` does."""
    return loading.Loaded(workflow, bundle, Path("w.py"))


TASKS = (
    Task("extract", Shell("x")),
    Task("load", Shell("x"), after=("extract",), retry=Retry(max=1)),
    Task("report", Shell("x"), after=("load",)),
)
ETL = Workflow("etl", TASKS, params=(Param("year", "int", 2013), Param("tables", "list", [])))
BOOM = "Traceback (most recent call last):\n  File 'x.py'\nValueError: no rows"


def json_value(value: object) -> Value:
    data = json.dumps(value).encode()
    return Value("json", data, None, len(data))


def load_fails(task: str, attempt: int) -> tuple[str, AttemptState, Value | None]:
    if task == "load":
        return BOOM, AttemptState.FAILED, None
    return f"{task} was here\n", AttemptState.SUCCEEDED, json_value({"rows": 3})


def play(node: Node, client: Client, script: Play = all_succeed) -> str:
    """Runs `etl` to its end and returns the ID of the run."""
    run = client.submit("etl").id
    Puppet(node, script).run(run)
    return run


def spawn(*arguments: str, **options: object) -> subprocess.Popen[bytes]:
    command = [sys.executable, "-m", "grampus.cli.main", *arguments]
    return subprocess.Popen(command, **options)  # type: ignore[call-overload, no-any-return]
