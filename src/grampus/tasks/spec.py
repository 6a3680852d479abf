"""The format of the file `$GRAMPUS_SPEC`: a JSON object with everything that an attempt needs to
know.

The worker sends it to the warden with the launch. The warden writes it to a file of the slot (mode
0600), which the runner and `grampus.context()` read. A warm attempt gets it from memory.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec
from msgspec import Struct

from grampus.domain.flow.elements import ITEM_INPUT, PARAM_INPUT
from grampus.domain.run import Encoding
from grampus.domain.scalars.column_types import Rows, read_types
from grampus.domain.scalars.database_values import decode_marked
from grampus.domain.templates.ended_task import EndedTask
from grampus.domain.templates.references import FILES_INPUT, ITEM
from grampus.domain.templates.template import tick_scope
from grampus.domain.workflow import EXPORT_CALL, Python, Shell, Sql, Task
from grampus.tasks.secret_values import SecretValues
from grampus.tasks.values.encoding import decode
from grampus.tasks.values.equal_paths import equal_paths
from grampus.tasks.values.reading import ResultReader

#: The pickle of a dynamic call's batch names this function of `dynamic/arguments.py`.
_BATCH_MARK = b"upgrade_this_worker_or_remove_batch"


class Input(Struct, frozen=True, omit_defaults=True):
    """The output of an upstream task: its bytes in `data`, or their file in `path`."""

    encoding: Encoding
    data: bytes | None = None
    path: str | None = None


class Spec(Struct, frozen=True, kw_only=True):
    """One attempt of one task."""

    #: Id of the run.
    run: str
    workflow: str
    version: int
    task: Task
    #: The task's datasets.
    reads: dict[str, str] = {}
    writes: dict[str, str] = {}
    attempt: int
    fencing_token: int
    params: dict[str, Any]
    #: The planned time of the run, in ms since 1970.
    tick: int
    #: Time zone of the schedule.
    tz: str
    #: Folder with the files of the workflow, for this attempt alone; None when it has none.
    bundle: str | None
    #: Outputs of upstream tasks, by name of the task.
    inputs: dict[str, Input]
    #: Command that runs a module in the environment of a notebook's kernel; [] is the worker's own.
    kernel: list[str] = []
    #: See `protocol.Invocation`.
    states: dict[str, str] = {}
    #: The tick before `tick`, in ms, if there is one.
    tick_start: int | None = None
    tick_covered: int | None = None
    #: For a task with `poll` or `wait`: the text of the last attempt, which found nothing yet.
    seen: str = ""
    #: See `protocol.Invocation`.
    outlined: bool = False
    files_are_read: bool = False
    result_is_read: bool = False
    later_uses: bytes = b""
    passes_exception: bool = False
    #: A folder for the files of its inputs, which the worker deletes. It may not exist yet.
    scratch: str = ""
    #: The worker's blob store, if an input may refer to other results.
    blobs: str = ""
    #: The unpacked bundle of which `bundle` is a copy.
    source: str = ""
    #: The blobs that a draft of its result may name (`domain.values.drafts`). None: write no draft.
    columns: tuple[str, ...] | None = None


encode_spec = msgspec.json.Encoder().encode
decode_spec = msgspec.json.Decoder(Spec).decode


def runs_batch(spec: Spec) -> bool:
    """Tells without loading an input, which may only be done after the import of the module."""
    arguments = spec.inputs.get(ITEM_INPUT)
    if spec.task.dynamic != "called" or arguments is None:
        return bool(spec.task.batch)
    if arguments.path is None:
        return _BATCH_MARK in (arguments.data or b"")
    with open(arguments.path, "rb") as file:
        return _BATCH_MARK in file.read(4096)  # The batch is the first argument.


def load_inputs(spec: Spec) -> dict[str, Any]:
    """Returns the outputs of upstream tasks, by name of the task. It unpickles: call it only in the
    process of the task, when the modules of its bundle can be imported."""
    pickles = [name for name, item in spec.inputs.items() if item.encoding == "pickle"]
    values = _load_pickles(spec, pickles) if pickles else {}
    for name, item in spec.inputs.items():
        if item.encoding == "pickle":
            continue
        data = item.data if item.path is None else Path(item.path).read_bytes()
        assert data is not None
        # The user's code gets plain strings, because many libraries refuse subclasses.
        if item.encoding == "json" and _is_export(spec.task):
            value, types = decode_marked(data), read_types(data)
            values[name] = Rows(value, types) if types else value
        elif item.encoding == "json" and isinstance(spec.task.action, Sql | Shell):
            values[name] = decode_marked(data)
        else:
            values[name] = decode(item.encoding, data)
    return values


def _is_export(task: Task) -> bool:
    return isinstance(task.action, Python) and task.action.call == EXPORT_CALL


def _load_pickles(spec: Spec, names: list[str]) -> dict[str, Any]:
    """Goes in program order, so that a file is unpacked before the results that pass it on."""
    values, reader = {}, ResultReader(spec.scratch, spec.blobs)
    order = {name: at for at, name in enumerate((*spec.task.after, ITEM_INPUT))}
    with equal_paths() as known:
        for name in sorted(names, key=lambda name: order.get(name, -1)):
            known.is_item = name == ITEM_INPUT
            values[name] = reader.read_input(spec.inputs[name].data, spec.inputs[name].path)
    return values


def scope_of(
    *,
    params: dict[str, Any],
    after: tuple[str, ...],
    outputs: dict[str, Any],
    tick: int | None,
    tz: str,
    run: str,
    workflow: str,
    version: int,
    secrets: SecretValues | None = None,
    tick_start: int | None = None,
    tick_covered: int | None = None,
    states: Mapping[str, str] | None = None,
) -> dict[str, Any]:
    """Returns the values that templates can use. A task of `after` without an output is present,
    but has no `output`. `tick` may be None if no template mentions it. `states`: those of upstream
    tasks that may have ended without success."""
    tasks: dict[str, dict[str, Any]] = {name: {} for name in after}
    tasks |= {name: EndedTask(name, state) for name, state in (states or {}).items()}
    for name, value in outputs.items():
        if name.endswith(FILES_INPUT):
            tasks.setdefault(name.removesuffix(FILES_INPUT), {})["files"] = value
        elif name.endswith(PARAM_INPUT):
            params = {**params, name.removesuffix(PARAM_INPUT): value}
        elif name != ITEM_INPUT:
            tasks.setdefault(name, {})["output"] = value
    item = {ITEM: outputs[ITEM_INPUT]} if ITEM_INPUT in outputs else {}
    return {
        "params": params,
        "tasks": tasks,
        "tick": {} if tick is None else tick_scope(tick, tz, tick_start, tick_covered),
        "run": {"id": run, "workflow": workflow, "version": version},
        **item,
        **(secrets.scope() if secrets is not None else {}),
    }
