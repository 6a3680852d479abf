"""Saves the code and the inputs of a task in a folder, with a script that runs it."""

from __future__ import annotations

import os
import pprint
import stat
import tempfile
import zipfile
from pathlib import Path

import msgspec

from grampus.cli.output import escape, note, short_size
from grampus.domain.definition.import_path import IMPORT_PATH
from grampus.domain.flow.elements import PARAM_INPUT
from grampus.domain.templates.references import FILES_INPUT
from grampus.domain.templates.template import is_template
from grampus.domain.training.member_variables import CHECKPOINTS_VARIABLE
from grampus.domain.workflow import Python, Shell, Task
from grampus.errors import Refused
from grampus.protocol import Invocation
from grampus.sdk.client import Client
from grampus.system.portable import IS_WINDOWS
from grampus.system.project_root import find_root
from grampus.tasks.launch import identity_variables, plan
from grampus.tasks.spec import Input, Spec, encode_spec
from grampus.tasks.tracking.member_folders import join_folders

#: The folder with the run's version of the workflow.
CODE = "code"
_SCRIPT = """\
# Runs one task with the inputs that it had in its run.
import os
import sys

VARIABLES = {variables}

if __name__ == "__main__":
    from grampus.sdk.local_run.debugging import main

    os.environ.update(VARIABLES)
    os.environ["PATH"] = os.path.dirname(sys.executable) + os.pathsep + os.environ["PATH"]
    os.chdir({cwd!r})
    main()
"""


def read_task(client: Client, run: str, name: str) -> tuple[Invocation, Task]:
    """Raises Refused for a task that can't run here."""
    with tempfile.TemporaryDirectory(prefix="grampus-") as folder:
        client.download_input(run, name, "invocation", "", path := Path(folder, "invocation"))
        invocation = msgspec.msgpack.decode(path.read_bytes(), type=Invocation)
    task = plan(invocation.spec).task
    if not isinstance(task.action, Python | Shell) or task.endpoint is not None:
        raise Refused(f"only Python and shell tasks can be debugged: see grampus run logs {run}")
    if IS_WINDOWS and isinstance(task.action, Shell):
        raise Refused("to debug a shell task on Windows, run this command in WSL 2")
    if task.airflow is not None:
        raise Refused(f"{name} is an Airflow task: debug it with Airflow's dag.test()")
    if task.dynamic == "driver":
        raise Refused(f"{name} is the workflow's function: name a call, or debug it with local()")
    return invocation, task


def save_case(
    client: Client, invocation: Invocation, task: Task, folder: Path, code: Path | None
) -> Path:
    """Returns the path of the script. `code` takes the place of the run's code."""
    (folder / "inputs").mkdir(parents=True)
    (folder / CODE).mkdir()
    if invocation.bundle is not None:
        _save_archive(client, invocation, "code", "", folder / CODE)
    if code is not None:
        task, code = _in_working_copy(task, code)
    root = str(code or folder / CODE)
    spec = Spec(
        run=invocation.run,
        workflow=invocation.workflow,
        version=invocation.version,
        task=task,
        attempt=invocation.attempt,
        fencing_token=invocation.fencing_token,
        params=msgspec.json.decode(invocation.params),
        tick=invocation.tick,
        tz=invocation.tz,
        tick_start=invocation.tick_start,
        tick_covered=invocation.tick_covered,
        states=invocation.states,
        bundle=root,
        inputs=_save_inputs(client, invocation, folder / "inputs"),
    )
    (folder / "spec.json").write_bytes(encode_spec(spec))
    variables = plan(invocation.spec).plain_env | identity_variables(invocation)
    variables["GRAMPUS_SPEC"] = str(folder / "spec.json")
    variables["GRAMPUS_OUTPUT"] = str(folder / "output")
    variables["GRAMPUS_METRICS"] = str(folder / "metrics")
    if task.checkpoints:
        note("note: the task starts without its checkpoints")
        (folder / "checkpoints").mkdir()
        variables[CHECKPOINTS_VARIABLE] = str(folder / "checkpoints")
    # The runner enters a folder that is given as a template.
    cwd = os.path.expanduser(task.cwd) if task.cwd and not is_template(task.cwd) else ""
    text = _SCRIPT.format(variables=pprint.pformat(variables), cwd=os.path.join(root, cwd))
    (folder / "debug.py").write_text(text, encoding="utf-8")
    return folder / "debug.py"


def _in_working_copy(task: Task, code: Path) -> tuple[Task, Path]:
    """Returns the task and its folder, so that it finds the shared modules of its project."""
    root = find_root(code)
    if root is None or not isinstance(task.action, Python):
        return task, code
    if IMPORT_PATH in task.env:
        return task, root
    # The workflow was published as a single file, with these modules beside it.
    path = ":".join(os.path.relpath(each, code) for each in (code, root, root / "src"))
    return msgspec.structs.replace(task, env=task.env | {IMPORT_PATH: path}), code


def _save_inputs(client: Client, invocation: Invocation, folder: Path) -> dict[str, Input]:
    inputs = {}
    for number, (name, value) in enumerate(invocation.inputs.items()):
        if value.blob is not None:
            what = "the argument" if name.endswith(PARAM_INPUT) else "the result of"
            note(f"downloading {what} {name.removesuffix(PARAM_INPUT)} ({short_size(value.size)})")
        path = folder / f"{number}.{value.encoding}"
        client.download_input(invocation.run, invocation.task, "input", name, path)
        inputs[name] = Input(value.encoding, path=str(path))
    for warning in invocation.file_warnings:
        note(f"warning: {escape(warning)}")
    for name, hash in invocation.files.items():
        # As on a worker, the files of the element `train.3` go to `train/3`.
        task, target = name.partition(".")[0], folder.joinpath(*name.split("."))
        target.mkdir(parents=True, exist_ok=True)
        indexes = {}
        if hash:
            note(f"downloading the files of {name}")
            indexes[name] = _save_archive(client, invocation, "files", name, target)
        if members := invocation.members_of(name):
            for each in members:
                indexes[each] = _save_archive(client, invocation, "files", each, folder / each)
            for warning in join_folders(folder, indexes, invocation.run):
                note(f"warning: {escape(warning)}")
        inputs[task + FILES_INPUT] = Input("json", msgspec.json.encode(str(folder / task)))
    return inputs


def _save_archive(
    client: Client, invocation: Invocation, part: str, name: str, target: Path
) -> dict[str, zipfile.ZipInfo]:
    """Returns its files by name."""
    archive = target.with_suffix(".zip")
    client.download_input(invocation.run, invocation.task, part, name, archive)
    with zipfile.ZipFile(archive) as file:
        for member in file.infolist():
            path = file.extract(member, target)
            if member.external_attr >> 16 & stat.S_IXUSR:
                os.chmod(path, 0o755)
    archive.unlink()
    return file.NameToInfo
