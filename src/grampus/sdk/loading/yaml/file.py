"""Reads workflows and services from YAML files, into the same values as functions with `@workflow`
and `@service` give."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import msgspec
from msgspec import Struct

from grampus.domain.datasets.options import DATASET_OPTIONS, override
from grampus.domain.scalars.lookalikes import lookalike
from grampus.domain.scalars.suggestions import few_suggestions
from grampus.domain.task_options import TASK_OPTIONS
from grampus.domain.validation.datasets import KINDS_WITH_DATASETS
from grampus.domain.validation.locations import with_location
from grampus.domain.validation.resources import KINDS_WITH, needs_own_process
from grampus.domain.validation.size import json_size, too_large
from grampus.domain.validation.workflow import finish
from grampus.domain.workflow import (
    CONTENT_LIMIT,
    Action,
    Approve,
    Param,
    Python,
    Retry,
    StartWorkflow,
    Task,
    Wait,
    Workflow,
)
from grampus.errors import MAX_PROBLEMS, Problem
from grampus.sdk.loading.param_fields import read_param
from grampus.sdk.loading.yaml.actions import KINDS, read_action
from grampus.sdk.loading.yaml.nodes import Document, read_documents
from grampus.sdk.loading.yaml.text_arguments import TextArguments
from grampus.sdk.loading.yaml.written_numbers import (
    with_text_arguments,
    with_written_numbers,
    written_notebook_params,
)
from grampus.sdk.tracing.conditions import WORDS, read_after
from grampus.sdk.tracing.field_reader import (
    HEAD,
    OPTIONS,
    Convert,
    FieldReader,
    names,
    read_deadline,
    read_notify,
    read_retry,
    task_fields,
    text,
)
from grampus.sdk.tracing.repair_field import project_repair
from grampus.sdk.tracing.requirements import default_requires, read_requires, with_default
from grampus.sdk.tracing.reuse_default import project_reuse, workflow_reuse
from grampus.sdk.tracing.schedule_fields import read_schedules
from grampus.sdk.tracing.service_fields import (
    MODEL_SERVICE,
    NOT_FOR_SERVICES,
    ONLY_FOR_SERVICES,
    make_service,
    read_model,
)
from grampus.system.garbage import without_collection

#: A file with more values than these is large: the first step that finds problems is the last one.
_MANY_VALUES = 10_000
_KEEP: Convert = lambda value: value  # noqa: E731
#: Fields that say where code is that is not beside the file.
_CODE: dict[str, Convert] = {"installed": names, "bundle": text}
_HASH = re.compile(r"[0-9a-f]{64}")
_TOP: dict[str, Convert] = {
    "workflow": text,
    "schedule": _KEEP,
    "deadline": _KEEP,
    "notify": _KEEP,
    "params": _KEEP,
    "defaults": _KEEP,
    "tasks": _KEEP,
    "include": names,
    **_CODE,
    "requires": _KEEP,
    "reuse": workflow_reuse,
    "returns": text,
    "imported_from": text,
    **HEAD,
}
#: Prefix of fields that are ignored. They hold values for `<<` and aliases, as in Compose files.
_APART = "x-"
#: Matches the path of a variable or header, whose value is always a text.
_VARIABLES = re.compile(r"(?:^|\.)(env|headers)\.[^.]+\Z")
_TASK: dict[str, Convert] = {
    **dict.fromkeys(KINDS, _KEEP),
    "after": _KEEP,
    "retry": _KEEP,
    "requires": _KEEP,
    **OPTIONS,
}
_SERVICE: dict[str, Convert] = {
    "service": text,
    "shell": _KEEP,
    "python": _KEEP,
    "include": names,
    **_CODE,
    **MODEL_SERVICE,
}
#: The fields of a service that define its program.
_PROGRAMS = ("shell", "python", "model")
#: Advice for fields for secrets and connections that are not in a task.
_STORED = {
    "secrets": "a task names the secrets that it uses: with {{ secrets.NAME }} in its `env`, or a"
    " Python task with `secrets: [NAME]`",
    "connections": "connections are stored apart from workflows, with grampus connection put NAME"
    " URL, and a task names one with `connection: NAME`",
}
#: Advice for fields that a task does not have.
_ELSEWHERE = {
    **ONLY_FOR_SERVICES,
    **{word: f"belongs in `after`: write `after: {{{word}: NAME}}`" for word in WORDS},
    "params": "belongs in the action, as in `workflow: {name: NAME, params: {…}}`",
}
_DEFAULTS: dict[str, Convert] = {
    "retry": _KEEP,
    "interpreter": text,
    **{name: OPTIONS[name] for name in OPTIONS if TASK_OPTIONS[name].shared},
}
#: The fields of each part of a file, for the JSON Schema.
SECTION_FIELDS = {"workflow": _TOP, "service": _SERVICE, "task": _TASK, "defaults": _DEFAULTS}


class Declared(Struct, frozen=True):
    """A workflow or service that a file declares, in its canonical form and without a bundle."""

    workflow: Workflow
    include: tuple[str, ...]
    places: dict[str, tuple[str | None, int | None]]
    #: Warnings: things that are probably a mistake.
    notes: tuple[Problem, ...] = ()
    #: Number of replicas of a service; None if the file does not contain it.
    replicas: int | None = None
    #: Modules that the workers have installed.
    installed: tuple[str, ...] = ()
    #: Hash of a stored bundle that has its files.
    bundle: str | None = None
    #: See `Loaded`.
    written: dict[str, str] = {}


@few_suggestions()
@without_collection()
def read_yaml(content: str, file: str) -> tuple[list[Declared], list[Problem]]:
    """Returns the workflows and services of a file, one for each YAML document, and all problems.
    One that has problems may be returned too."""
    documents, problems = read_documents(content, file)
    if not documents and not problems:
        problems.append(Problem("the file is empty: it declares no workflow or service", file))
    is_large = sum(document.entries for document in documents) > _MANY_VALUES
    if is_large and (first := [*problems, *(p for each in documents for p in each.problems)]):
        return [], first
    declared = []
    for document in documents:
        found, wrong = _read(document, is_large)
        problems += wrong
        if is_large and problems:
            return [], problems
        if found is not None:
            declared.append(found)
        if len(problems) >= MAX_PROBLEMS:
            break
    return declared, problems


def is_broken_service(content: str) -> bool:
    """Returns True if a file with `service:` and an indented program is meant for Grampus: it is
    not valid YAML, or has only fields of a service. Files of other programs have further ones."""
    documents, problems = read_documents(content, "")
    values = [each.value for each in documents if isinstance(each.value, Mapping)]
    return bool(problems) or any("service" in v and v.keys() <= _SERVICE.keys() for v in values)


def _read(document: Document, is_large: bool) -> tuple[Declared | None, list[Problem]]:
    reader = FieldReader()
    reader.places, reader.written = document.places, document.written
    folder = Path(document.file).parent
    if document.broken:
        return None, document.problems
    if not isinstance(document.value, Mapping):
        if not document.problems:
            allowed = ", ".join(_TOP)
            reader.add_problem("", "a workflow has to be an object", document.value, allowed)
        return None, [*document.problems, *reader.problems]
    given = {name: item for name, item in document.value.items() if not name.startswith(_APART)}
    replicas: int | None = None
    if _is_service(given):
        workflow, include, replicas = _read_service(reader, given, folder)
    else:
        workflow, include = _read_workflow(reader, given, folder)
    code = reader.read_fields({name: given.get(name) for name in _CODE}, "", _CODE)
    if "bundle" in code and not _HASH.fullmatch(code["bundle"]):
        allowed = "the hash that `grampus workflow show -o yaml` prints"
        reader.add_problem("bundle", "cannot be used", code["bundle"], allowed)
    if reader.is_full or (is_large and reader.problems):
        problems = [*document.problems, *_cut_texts(document, reader.problems)]
        return None, [_with_lookalike(problem) for problem in problems]
    if not _is_service(given):
        workflow = with_written_numbers(reader, workflow, folder)
    follows = reader.consequence_filter()
    workflow, found = finish(workflow, document.places)
    if workflow.service is None and "tasks" not in document.value:
        found = [problem for problem in found if problem.field != "tasks"]
    found = [problem for problem in found if not follows(problem)]
    problems = [*document.problems, *_cut_texts(document, reader.problems), *found]
    notes = tuple(reader.notes)
    written = written_notebook_params(reader, workflow)
    declared = Declared(
        workflow, include, document.places, notes, replicas, written=written, **code
    )
    return declared, [_with_lookalike(problem) for problem in problems]


def _is_service(given: Mapping[str, Any]) -> bool:
    """Returns True for a service, even if its name is missing: a workflow has its programs in
    `tasks`."""
    if "workflow" in given:
        return False
    return "service" in given or ("tasks" not in given and not given.keys().isdisjoint(_PROGRAMS))


def _read_workflow(
    reader: FieldReader, given: Mapping[str, Any], folder: Path
) -> tuple[Workflow, tuple[str, ...]]:
    """Returns the workflow, and its patterns of further files. `folder` is that of the file."""
    both = "a document has either `workflow` or `service`: put a line `---` between the two"
    raw = reader.read_fields(given, "", _TOP, {**ONLY_FOR_SERVICES, **_STORED, "service": both})
    for name in ("workflow", "tasks"):
        if all(key.lower() != name or value is None for key, value in given.items()):
            reader.add_problem(name, f"`{name}` is missing")
    defaults = _defaults(reader, raw.get("defaults"))
    if "reuse" in raw and "reuse" in defaults:
        reader.add_problem("reuse", "is also in `defaults`: remove one of the two")
    defaults.setdefault("reuse", raw.get("reuse", project_reuse(folder)))
    if lock := default_requires(folder):
        raw.setdefault("requires", lock)
    if "requires" in raw:
        defaults["requires"] = read_requires(reader, raw["requires"], "requires", folder)
    listed = reader.read_mapping(raw.get("tasks", {}), "tasks", "tasks by name")
    if (size := _least_size(listed, defaults)) > CONTENT_LIMIT:
        reader.add(
            with_location(too_large(f"{size} bytes of defaults in its tasks"), reader.places)
        )
        listed = {}
    timing = read_schedules(reader, raw.get("schedule"))
    if timing.schedule or timing.schedules:
        raw.setdefault("repair", project_repair(folder))
    workflow = Workflow(
        name=raw.get("workflow", "unnamed"),
        tasks=tuple(
            _task(reader, name, value, defaults, folder)
            for name, value in listed.items()
            if not reader.is_full
        ),
        params=_params(reader, raw.get("params")),
        schedule=timing.schedule,
        schedules=timing.schedules,
        deadline=read_deadline(reader, raw.get("deadline")),
        notify=read_notify(reader, raw.get("notify")),
        returns=raw.get("returns"),
        imported_from=raw.get("imported_from", ""),
        **{name: raw[name] for name in HEAD if name in raw},
    )
    if "overlap" in raw or workflow.max_active_runs:
        from grampus.sdk.tracing.overlap_warnings import in_yaml, warn_about_overlap

        warn_about_overlap(reader, workflow, in_yaml, has_overlap="overlap" in raw)
    return workflow, raw.get("include", ())


def _least_size(tasks: Mapping[str, Any], defaults: Mapping[str, Any]) -> int:
    """Returns the bytes of `defaults.env` in all tasks that get a copy of it."""
    copies = sum(
        isinstance(task, Mapping) and task.keys().isdisjoint(("workflow", "wait", "approve"))
        for task in tasks.values()
    )
    return copies * json_size(defaults["env"]) if "env" in defaults else 0


def _read_service(
    reader: FieldReader, given: Mapping[str, Any], folder: Path
) -> tuple[Workflow, tuple[str, ...], int | None]:
    """Returns the service, its patterns of further files, and its number of replicas."""
    name_is = "unknown field `name` (here it is `service`)"
    raw = reader.read_fields(given, "", _SERVICE, {**NOT_FOR_SERVICES, "name": name_is})
    if given.get("service") is None:
        reader.add_problem("service", "`service` is missing")
    kinds = [kind for kind in _PROGRAMS if given.get(kind) is not None]
    served = None
    if kinds == ["shell", "model"]:
        kinds, served = ["shell"], read_model(reader, raw)
    if len(kinds) != 1:
        found = f"has {' and '.join(kinds)}" if kinds else "has none of them"
        text = f"a service has one program, `shell`, `python` or `model`; this one {found}"
        reader.add_problem(kinds[-1] if kinds else "service", text)
    action: Action
    if kinds == ["model"]:
        action, interpreter = read_model(reader, raw), None
    else:
        action, interpreter = read_action(reader, kinds[0] if kinds else "", raw, "", folder)
        if isinstance(action, Python):
            action = with_text_arguments(reader, action, "python", TextArguments(folder))
        if "batch" in given:
            text = "only a service with `model` computes requests together"
            reader.add_problem("batch", "your program makes its own batches" if served else text)
    has_bundle = kinds != ["model"]
    if has_bundle and not (interpreter or raw.get("image")) and (lock := default_requires(folder)):
        raw.setdefault("requires", lock)
    if "requires" in raw:
        raw["requires"] = read_requires(
            reader, raw["requires"], "requires", folder, has_bundle=has_bundle
        )
    name = raw.get("service", "unnamed")
    workflow, replicas = make_service(reader, name, action, interpreter, raw, served)
    return workflow, raw.get("include", ()), replicas


def _with_lookalike(problem: Problem) -> Problem:
    """Adds to a problem that the wrong value contains a misleading character, such as the quotes of
    a web page in `schedule: “0 6 * * *”`."""
    odd = lookalike(problem.found or "")
    message = f"{problem.message}; it has {odd}"
    return dataclasses.replace(problem, message=message) if odd else problem


def _cut_texts(document: Document, problems: list[Problem]) -> Iterator[Problem]:
    """Yields `problems`, with better messages for texts within { } that a comma has divided."""
    text = "has no value: the comma before it ends a string, unless the string is quoted"
    for field in sorted(document.bare):
        if _VARIABLES.search(field):
            yield with_location(Problem(text, field=field), document.places)
    for problem in problems:
        is_rest = problem.field in document.bare and problem.message.startswith("unknown field")
        yield dataclasses.replace(problem, message=text, allowed=None) if is_rest else problem


def _defaults(reader: FieldReader, raw: object) -> dict[str, Any]:
    if raw is None:
        return {}
    found = reader.read_mapping(raw, "defaults", ", ".join(_DEFAULTS))
    elsewhere = {
        **_STORED,
        "requires": "write `requires` at the top of the file, beside `defaults`",
    }
    done = reader.read_fields(found, "defaults", _DEFAULTS, elsewhere)
    if "retry" in done:
        done["retry"] = read_retry(reader, done["retry"], "defaults.retry")
    return done


def _params(reader: FieldReader, raw: object) -> tuple[Param, ...]:
    if raw is None:
        return ()
    return tuple(
        read_param(reader, name, value)
        for name, value in reader.read_mapping(raw, "params", "params by name").items()
        if not reader.is_full
    )


def _task(
    reader: FieldReader,
    name: str,
    value: object,
    defaults: Mapping[str, Any],
    folder: Path,
) -> Task:
    field = f"tasks.{name}"
    raw = reader.read_mapping(value, field, ", ".join(_TASK))
    done = reader.read_fields(raw, field, _TASK, _ELSEWHERE)
    kinds = [kind for kind in KINDS if raw.get(kind) is not None]
    if isinstance(value, Mapping) and len(kinds) != 1:
        found = f"has {' and '.join(kinds)}" if kinds else "has none of them"
        allowed = "exactly one of " + ", ".join(KINDS)
        reader.add_problem(
            field, f"a task needs exactly one action, but this one {found}", allowed=allowed
        )
    action, interpreter = read_action(reader, kinds[0] if kinds else "", done, field, folder)
    if isinstance(action, StartWorkflow | Wait | Approve):
        # The defaults are for attempts on workers, so these actions do not get them. A wait for a
        # file gets only the group, whose workers look for the file.
        looks = isinstance(action, Wait) and action.file is not None and "group" in defaults
        defaults = {"group": defaults["group"]} if looks else {}
    retry = defaults.get("retry", Retry())
    if "retry" in done:
        retry = read_retry(reader, done["retry"], f"{field}.retry")
    options = {key: item for key, item in defaults.items() if key in OPTIONS}
    if not isinstance(action, Python) or done.get("dynamic") == "driver":
        options.pop("reuse", None)
    for option, kinds_with in KINDS_WITH.items():
        if not isinstance(action, kinds_with):
            options.pop(option, None)
    if not isinstance(action, KINDS_WITH_DATASETS):
        options = {key: item for key, item in options.items() if key not in DATASET_OPTIONS}
    options = override(options, {key: item for key, item in done.items() if key in OPTIONS})
    if "env" in defaults:
        options["env"] = {**defaults["env"], **done.get("env", {})}
    if isinstance(action, Python):
        interpreter = interpreter or defaults.get("interpreter")
    if "after" in done:
        options |= read_after(reader, done["after"], f"{field}.after")
    task = Task(name, action, retry=retry, python=interpreter, **task_fields(options))
    if task.reuse is True and "reuse" not in done and needs_own_process(task):
        task = msgspec.structs.replace(task, reuse=False)
    if "requires" in done:
        requires = read_requires(reader, done["requires"], f"{field}.requires", folder)
        return msgspec.structs.replace(task, requires=requires)
    return with_default(task, defaults["requires"]) if "requires" in defaults else task
