"""Reads the arguments of `grampus run start`: a workflow or a file, and values for its params.

Rule: errors are reported before anything is stored, all at once, and with the nearest valid name.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from grampus.cli.run.params_file import FileValue, read_params_files
from grampus.errors import InvalidInput, NotFound, Problem, UsageError

if TYPE_CHECKING:
    from grampus.domain.workflow import Param, Workflow
    from grampus.sdk.client import Client

#: Types of params for which Python's `None` cannot be meant as a text.
_NO_TEXTS = ("bool", "int", "float")
#: By name, the text of `-p` or the value in a file.
GivenParams = Mapping[str, str | FileValue]


def workflow_file(what: str) -> Any:
    """Returns the workflow of FILE or FILE:NAME, or None if `what` is the name of a workflow."""
    path, colon, name = what.rpartition(":") if ":" in what else (what, "", "")
    if Path(what).is_file():
        path, colon, name = what, "", ""
    if not (path.lower().endswith((".py", ".yaml", ".yml")) or "/" in path):
        return None
    from grampus.cli.definitions import load_all
    from grampus.sdk.loading.loaded import not_started

    loaded = load_all([path])
    # Services in the same file are ignored. If the file has only services, a message below says so.
    loaded = [each for each in loaded if each.workflow.service is None] or loaded
    names = [each.workflow.name for each in loaded]
    if colon:
        loaded = [each for each in loaded if each.workflow.name == name]
    else:
        loaded = list(not_started(loaded)) or loaded
    if len(loaded) == 1:
        return loaded[0]
    listed = ", ".join(names)
    if colon:
        raise InvalidInput(
            [Problem(f"the file declares no workflow `{name}`", path, allowed=listed)]
        )
    raise UsageError(f"{path} declares {listed or 'no workflow'}: choose one with {path}:NAME")


def parse_pairs(texts: list[str], flag: str = "-p") -> dict[str, str]:
    """Parses the values of `-p KEY=VALUE`. Raises UsageError."""
    pairs: dict[str, str] = {}
    for text in texts:
        name, equals, value = text.partition("=")
        if not equals or not name.strip():
            raise UsageError(f"{flag} takes KEY=VALUE, not {text!r}")
        if name.strip() in pairs:
            raise UsageError(f"{flag} {name.strip()} is given twice")
        pairs[name.strip()] = value
    return pairs


def given_params(pairs: list[str] | None, files: list[str] | None) -> GivenParams:
    """Combines `-p` and `--params-file`. Raises UsageError and InvalidInput."""
    return {**read_params_files(files or []), **parse_pairs(pairs or [])}


def with_suggestion(client: Client, name: str, error: NotFound) -> NotFound:
    """Returns `error`, extended by a file or a workflow with a similar name."""
    from grampus.domain.scalars.suggestions import did_you_mean

    files = [f"{name}{suffix}" for suffix in (".py", ".yaml", ".yml")]
    file = next((file for file in files if Path(file).is_file()), None)
    if file is not None:
        return NotFound(f"{error} (to run the file {file}: grampus run start {file})")
    known = [each.name for each in client.workflows(brief=True)]
    return NotFound(f"{error}{did_you_mean(name, known)}")


def definition(client: Client, name: str, version: int | None) -> Workflow:
    """Returns the definition of a published workflow. Raises NotFound with a suggestion."""
    from grampus.cli.definitions import definition_of

    try:
        workflow: Workflow = definition_of(client.workflow(name, version))
    except NotFound as error:
        raise with_suggestion(client, name, error) from error
    return workflow


def values_for_new(
    workflow: Workflow,
    texts: GivenParams,
    tick: str | None = None,
    kept: Mapping[str, Any] | None = None,
) -> dict[str, Any]:
    """Returns the values of `-p` for a workflow that is not published yet. `kept` are values of an
    earlier run that the server takes for the other params.

    Raises InvalidInput, also for missing params: the server has not checked this workflow."""
    from grampus.domain.param_schema import describe_allowed

    given = values_for(workflow, texts)
    known = {param.name for param in workflow.params}
    values = {name: value for name, value in (kept or {}).items() if name in known} | given
    missing = [
        Problem(
            "is missing, and has no default",
            field=f"-p {param.name}",
            allowed=describe_allowed(param),
        )
        for param in workflow.params
        if param.required and param.name not in values
    ]
    if missing:
        raise InvalidInput(missing)
    from grampus.sdk.loading.definition import check_params

    check_params(workflow, values, tick)
    return given


def values_for(workflow: Workflow, texts: GivenParams) -> dict[str, Any]:
    """Converts the values of `-p` to the types of their params. Raises InvalidInput with all
    problems."""
    from grampus.domain.param_keys import settable_params

    params = settable_params(workflow.params)
    return parse_values(params, texts, f"{workflow.name} has no param", "-p")


def parse_values(
    params: Sequence[Param], texts: GivenParams, lacks: str, flag: str
) -> dict[str, Any]:
    """Like `values_for`. `lacks` begins the message about an unknown name."""
    from grampus.domain.params import parse_text
    from grampus.domain.scalars.strict_json import check_keys
    from grampus.domain.scalars.suggestions import MAX_SUGGESTIONS, did_you_mean

    declared: dict[str, Param] = {param.name: param for param in params}
    values: dict[str, Any] = {}
    problems: list[Problem] = []

    def problem(name: str, message: str) -> Problem:
        if isinstance(given := texts[name], FileValue):
            return Problem(message, given.file, given.line, field=name)
        return Problem(message, field=f"{flag} {name}")

    for name, text in texts.items():
        if name not in declared:
            hint = did_you_mean(name, declared) if len(problems) < MAX_SUGGESTIONS else ""
            message = f"{lacks} `{name}`{hint}"
            problems.append(with_allowed(problem(name, message), list(declared)))
            continue
        if text == "None" and declared[name].nullable and declared[name].type in _NO_TEXTS:
            text = "null"
        try:
            if isinstance(text, FileValue):
                values[name] = text.for_param(declared[name])
                continue
            values[name] = parse_text(declared[name], text)
            if isinstance(values[name], dict | list):
                check_keys(text)
        except ValueError as error:
            problems.append(problem(name, str(error)))
    if problems:
        raise InvalidInput(problems)
    return values


def describe_params(definition: dict[str, Any]) -> list[str]:
    """Describes what `-p` can set, one line each."""
    import msgspec

    from grampus.domain.airflow.dates import TIMETABLE
    from grampus.domain.param_keys import settable_params
    from grampus.domain.workflow import Param

    raw = definition.get("params", [])
    if any("airflow" in task for task in definition.get("tasks", ())):
        raw = [each for each in raw if each["name"] != TIMETABLE]
    with suppress(msgspec.ValidationError):  # A newer server has declared them.
        raw = msgspec.to_builtins(settable_params(msgspec.convert(raw, list[Param])))
    lines = []
    for each in raw:
        about = " ".join(each.get("description", "").split())
        lines.append(describe_param(each) + (f"  # {about}" if about else ""))
    return lines


def describe_param(raw: dict[str, Any]) -> str:
    """Describes a param of a definition: `mode: str, default 'full' (one of full, delta)`."""
    import json

    import msgspec

    from grampus.domain.param_schema import TYPE_DESCRIPTIONS, describe_allowed
    from grampus.domain.workflow import Param

    default = raw.get("default")
    written = repr(default) if isinstance(default, str) else json.dumps(default, ensure_ascii=False)
    stands = "required" if raw.get("required") else f"default {written}"
    text = f"{raw['name']}: {raw.get('type', 'str')}, {stands}"
    try:
        param = msgspec.convert(raw, Param)
    except msgspec.ValidationError:
        return text  # A newer server has declared it.
    takes = describe_allowed(param)
    return text if takes == TYPE_DESCRIPTIONS[param.type] else f"{text} ({takes})"


def with_allowed(problem: Problem, names: list[Any]) -> Problem:
    from dataclasses import replace

    return replace(problem, allowed=", ".join(map(str, names)) or "none")
