"""Builds the workflow of a job from the flags of `grampus submit`.

The flags become the fields of a workflow file, so they are read and checked by the same code.
"""

from __future__ import annotations

import json
import math
import os
import re
import shlex
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from itertools import product
from pathlib import Path
from typing import Any

import msgspec

from grampus import ids
from grampus.cli.submit.job_project import with_checkout
from grampus.cli.submit.sent_files import SentFiles
from grampus.clock import SystemClock
from grampus.domain.datasets.options import DATASET_OPTIONS
from grampus.domain.scalars.size import parse_size
from grampus.domain.templates.template import is_template
from grampus.domain.training.job_files import JOB_TASK, MAX_KEPT
from grampus.errors import InvalidInput, Problem, UsageError
from grampus.sdk.client import Client
from grampus.sdk.loading.dataset_folders import check_dataset_folders
from grampus.sdk.loading.loaded import Loaded
from grampus.sdk.loading.note_workflow import allowed_name
from grampus.sdk.loading.required_files import with_digests
from grampus.sdk.loading.variable_search import VariableSearch
from grampus.sdk.loading.yaml.file import read_yaml
from grampus.system.project_root import as_job

#: Name of the only task.
TASK = JOB_TASK
MAX_COMBINATIONS = 1000
_CHECKPOINTS = "checkpoints"
_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_PLACEHOLDER = re.compile(r"(?<!\$)\{([A-Za-z_][A-Za-z0-9_]*)\}")
_DURATIONS = ("timeout", "stall", "grace", "lease", "preemptible")
_INTERPRETERS = {".py": "python", ".sh": "bash", ".sbatch": "bash", ".slurm": "bash"}
#: The flags whose names differ from those of their fields.
_FLAGS = {
    "workflow": "--name", "shell": "COMMAND", "map": "--each", "mounts": "--mount",
    "labels": "--label", "resources": "", "enforce": "--no-enforce",
}  # fmt: skip


def number(text: str | None) -> str | float | None:
    """Returns a number as that, and any other text unchanged."""
    try:
        return text if text is None or not math.isfinite(float(text)) else float(text)
    except ValueError:
        return text


def labels(pairs: Sequence[str]) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for pair in pairs:
        key, _, values = pair.partition("=")
        if not key or not values:
            raise UsageError(f"--label {pair}: write KEY=VALUE, such as network=ib")
        found.setdefault(key, []).extend(values.split(","))
    return found


def datasets(flag: str, pairs: Sequence[str]) -> dict[str, str]:
    """Returns the folder of each dataset."""
    found: dict[str, str] = {}
    for pair in pairs:
        name, _, folder = pair.partition("=")
        if "/" in name:
            name, folder = _partition_and_folder(flag, pair)
        if not name or not folder:
            example = f"{name if ids.is_name(name) else 'shop'}=data"
            raise UsageError(f"{flag} {pair}: write the dataset and its folder, such as {example}")
        if found.setdefault(name, folder) != folder:
            raise UsageError(f"{flag} gives {name} two folders: keep one")
    return found


def _partition_and_folder(flag: str, pair: str) -> tuple[str, str]:
    """The folder follows the last `=`."""
    name, _, folder = pair.rpartition("=")
    # `sales/day=2027-01-05` would otherwise put a partition `day` into the folder `2027-01-05`.
    if "=" not in name.rpartition("/")[2] and not name.endswith("*") and folder[:2] != "./":
        raise UsageError(
            f"{flag} {pair}: add the dataset's folder, as in {pair}=data. If the folder is"
            f" {folder}, write {name}=./{folder}"
        )
    return name, folder


def entries(
    field: str, plain: Sequence[str], option: str, with_option: Sequence[str]
) -> dict[str, object] | None:
    """Returns `reads` or `writes` as a workflow file has it."""
    found = dict[str, object](datasets(_flag_of(field), plain))
    for name, folder in datasets(_flag_of(option), with_option).items():
        if name in found:
            raise UsageError(f"both {_flag_of(field)} and {_flag_of(option)} name {name}: keep one")
        found[name] = {"folder": folder, option: True}
    return found or None


def job_task(
    command: Sequence[str],
    each: Sequence[str],
    env: Sequence[str],
    secrets: Sequence[str],
    options: Mapping[str, Any],
    earlier_grid: dict[str, list[str | float]] | None = None,
) -> dict[str, Any]:
    """Returns the task as a workflow file has it. `options` are further fields, None if unset.
    A resumed job has an `earlier_grid`, and may have no command."""
    if command:
        _check_program(command[0])
    task = {field: value for field, value in options.items() if value is not None}
    grid, texts = _grid(each), _variables(env)
    named = [key for option in DATASET_OPTIONS for key in task.get(option, ())]
    used = {x for text in (*command, *texts.values(), *named) for x in _PLACEHOLDER.findall(text)}
    if earlier_grid is not None:
        if grid and grid != earlier_grid:
            raise UsageError("a resumed job keeps the values that it had: leave out --each")
        grid = earlier_grid
    elif unused := [name for name in grid if name not in used]:
        raise UsageError(
            f"--each {unused[0]} is not used: write {{{unused[0]}}} in the command or in --env"
        )
    if grid and task.get("nodes", 1) > 1:
        raise UsageError("--each does not work with --nodes: submit one job for each value")
    if not grid and "max_parallel" in task:
        raise UsageError("--max-parallel needs --each")
    if any(f"{{{_CHECKPOINTS}}}" in text for text in texts.values()):
        raise UsageError("--env cannot use {checkpoints}: read GRAMPUS_CHECKPOINTS instead")
    for option in task.keys() & DATASET_OPTIONS:
        task[option] = {_with_items(key, grid): entry for key, entry in task[option].items()}
    for field, value in task.items():
        for name in _PLACEHOLDER.findall(str(value)):
            if name in grid or name == _CHECKPOINTS:
                advice = ": write * instead" if field == "files" and name in grid else ""
                raise UsageError(
                    f"{{{name}}} works only in the command and in --env, not in"
                    f" {_flag_of(field) or 'resources'}{advice}"
                )
    task |= {field: number(task[field]) for field in _DURATIONS if isinstance(task.get(field), str)}
    if _CHECKPOINTS in used:
        task["checkpoints"] = True
    if command:
        task["shell"] = "exec " + " ".join(_word(word, grid) for word in command)
    variables = {name: _text(text, grid) for name, text in texts.items()}
    for pair in secrets:
        variable, _, secret = pair.partition("=")
        if not _NAME.fullmatch(variable) or not _NAME.fullmatch(secret):
            # The text is not repeated, because it may be the value.
            raise UsageError("--secret needs VARIABLE=NAME, with a name of `grampus secret list`")
        if variable in variables:
            raise UsageError(f"{variable} is set twice by --env and --secret: keep one")
        variables[variable] = f"{{{{ secrets.{secret} }}}}"
    if variables:
        task["env"] = variables
    if grid:
        task["map"] = [dict(zip(grid, values, strict=True)) for values in product(*grid.values())]
    return task


def with_kept_files(task: dict[str, Any], limit: str) -> dict[str, Any]:
    """Lets the job keep what it writes. The parts of a sweep share the limit."""
    if limit == "0":
        env = {name: text for name, text in task.get("env", {}).items() if name != MAX_KEPT}
        return task | {"env": env} if "env" in task else task
    try:
        size = parse_size(limit) // len(task.get("map", [None]))
    except ValueError:
        raise UsageError(f"--max-kept {limit}: write a size such as 500M or 20G, or 0") from None
    return task | {"env": {**task.get("env", {}), MAX_KEPT: str(size)}}


def _check_program(program: str) -> None:
    if re.match(rf"{_NAME.pattern}=", program):
        raise UsageError(f"to set {program.partition('=')[0]}, use --env before the command")
    if not program.strip() or (re.search(r"[\s|;&]", program) and not os.path.exists(program)):
        raise UsageError(
            "the command is not run by a shell: write each argument as a word of its own, or"
            f" use: grampus submit -- sh -c {shlex.quote(program)}"
        )
    interpreter = _INTERPRETERS.get(Path(program).suffix)
    if interpreter and "/" not in program and os.path.isfile(program):
        raise UsageError(f"name the interpreter too: grampus submit -- {interpreter} {program}")


def _grid(each: Sequence[str]) -> dict[str, list[str | float]]:
    """Returns the values of each name."""
    grid: dict[str, list[str | float]] = {}
    for pair in each:
        name, _, listed = pair.partition("=")
        texts = _split_values(name, listed)
        if not _NAME.fullmatch(name) or name == _CHECKPOINTS or not all(texts):
            raise UsageError(f"--each {pair}: write a name and its values, such as lr=0.1,0.01")
        if any(map(is_template, texts)):
            raise UsageError(f"--each {name}: a value cannot contain {{{{, {{% or {{#")
        grid.setdefault(name, []).extend(map(_value, texts))
    if (count := math.prod(map(len, grid.values()))) > MAX_COMBINATIONS:
        raise UsageError(
            f"--each gives {count:,} combinations, and the limit is {MAX_COMBINATIONS:,}: submit"
            " several sweeps, or use `map` in a workflow"
        )
    return grid


def _split_values(name: str, listed: str) -> list[str]:
    """Splits at the commas outside of brackets and quotes. Quotes around a value with a comma are
    removed."""
    texts, depth = [""], 0
    for token in re.findall(r"""(?<!\w)(?:"[^"]*"|'[^']*')(?!\w)|.""", listed, re.DOTALL):
        if token == "," and depth == 0:
            texts.append("")
            continue
        depth = max(0, depth + (token in "([{") - (token in ")]}"))
        texts[-1] += token
    if depth and "," in texts[-1]:
        raise UsageError(f"--each {name}: a bracket in {texts[-1]} is not closed")
    quoted = re.compile(r""""[^"]*,[^"]*"|'[^']*,[^']*'""")
    return [text[1:-1] if quoted.fullmatch(text) else text for text in map(str.strip, texts)]


def _value(text: str) -> str | float:
    """Returns a number only if it prints as it was typed: the command gets `1e-3` and `007`."""
    if re.fullmatch(r"0|-?[1-9][0-9]{0,14}", text):
        return int(text)
    is_float = re.fullmatch(r"-?[0-9]+\.[0-9]+", text) and str(float(text)) == text
    return float(text) if is_float else text


def _variables(pairs: Sequence[str]) -> dict[str, str]:
    found: dict[str, str] = {}
    for pair in pairs:
        name, has_value, text = pair.partition("=")
        if not has_value and name not in os.environ:
            raise UsageError(f"--env {name}: it is not set here; write {name}=VALUE")
        found[name] = text if has_value else os.environ[name]
    return found


def _parts(text: str, names: Collection[str]) -> list[tuple[str, str]]:
    """Splits a text into pairs of plain text and the name that follows it; "" after the last."""
    parts, start = [], 0
    for found in _PLACEHOLDER.finditer(text):
        if found[1] in names:
            parts.append((text[start : found.start()], found[1]))
            start = found.end()
    return [*parts, (text[start:], "")]


def _word(word: str, names: Collection[str]) -> str:
    """Returns an argument for a shell command that is a template."""
    written = ""
    for plain, name in _parts(word, {*names, _CHECKPOINTS}):
        # A text with a brace is always in single quotes, so an empty pair of them keeps it from
        # beginning a template.
        written += shlex.quote(plain).replace("{", "{''") if plain else ""
        if name:
            written += '"$GRAMPUS_CHECKPOINTS"' if name == _CHECKPOINTS else item_template(name)
    return written or "''"


def _text(text: str, names: Collection[str]) -> str:
    """Returns the value of a variable as a template."""
    parts = _parts(text, names)
    return "".join(
        plain.replace("{", '{{ "{" }}') + (name and item_template(name)) for plain, name in parts
    )


def _with_items(key: str, names: Collection[str]) -> str:
    """Turns the placeholders in a partition's name into templates."""
    dataset, slash, selector = key.partition("/")
    for name in names:
        selector = selector.replace(f"{{{name}}}", item_template(name))
    return dataset + slash + selector


def item_template(name: str) -> str:
    return f'{{{{ item["{name}"] }}}}' if hasattr({}, name) else f"{{{{ item.{name} }}}}"


def job_name(client: Client, folder: Path | None) -> str:
    """Returns the default name, which is one that the user's roles allow."""
    stem = re.sub(r"[^A-Za-z0-9_]+", "_", "" if folder is None else folder.name).strip("_")
    name = f"job_{stem}"[:64] if stem else "job"
    return allowed_name(name, stem, client.notes.whose().patterns)


def load_job(
    name: str, task: Mapping[str, Any], sent: SentFiles, description: str | None
) -> Loaded:
    """Returns the workflow with its bundle. Raises InvalidInput, with the names of flags."""
    about = [description or "Submitted by grampus submit", sent.commit()]
    if "image" in task:
        # Makes it a new version, so that workers pull what was just pushed under the same tag.
        now = datetime.fromtimestamp(SystemClock().now() / 1000, UTC)
        about.append(now.isoformat(timespec="milliseconds"))
    fields = {"workflow": name, "description": ", ".join(filter(None, about))}
    document: dict[str, Any] = {**fields, "tasks": {TASK: task}}
    if "map" in task:
        document["on_failure"] = "continue"
    source = (sent.folder or Path.cwd()) / "submit"
    with as_job():
        declared, problems = read_yaml(json.dumps(document, ensure_ascii=False), str(source))
    if problems:
        raise InvalidInput([_for_flag(problem) for problem in problems])
    workflow, bundle = declared[0].workflow, sent.pack()
    workflow = msgspec.structs.replace(workflow, tasks=(with_checkout(workflow.tasks[0], sent),))
    if bundle is not None:
        tasks = tuple(map(VariableSearch(bundle).note_in, with_digests(workflow.tasks, bundle)))
        workflow = msgspec.structs.replace(workflow, bundle=ids.content_hash(bundle), tasks=tasks)
    return as_checked_job(Loaded(workflow, bundle, source, declared[0].notes))


def as_checked_job(loaded: Loaded) -> Loaded:
    """Marks a job, so that it uses the real datasets instead of a trial's copy. Raises
    InvalidInput if their folders don't fit its files."""
    if problems := check_dataset_folders(loaded):
        raise InvalidInput([_for_flag(problem) for problem in problems])
    workflow = msgspec.structs.replace(loaded.workflow, is_job=True)
    return msgspec.structs.replace(loaded, workflow=workflow)


def _for_flag(problem: Problem) -> Problem:
    """Returns a problem of a field as one of its flag."""
    path = (problem.field or "").removeprefix(f"tasks.{TASK}").removeprefix(".")
    field = re.split(r"[.\[]", path.removeprefix("resources."))[0]
    file = None if problem.file and Path(problem.file).name == "submit" else problem.file
    message = problem.message.replace("beside the workflow's", "in the job's folder")
    return replace(
        problem,
        message=message,
        file=file,
        line=(file and problem.line) or None,
        field=_flag_of(field) or None,
    )


def _flag_of(field: str) -> str:
    return _FLAGS.get(field, field and f"--{field.replace('_', '-')}")
