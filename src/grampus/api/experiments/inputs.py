"""Records for lineage which artifacts a task downloads, and which inputs it declares."""

from __future__ import annotations

from contextlib import suppress

import msgspec
from msgspec import Struct

from grampus.api.experiments.journal import Journal
from grampus.api.lineage_recording import note_input, note_read
from grampus.domain.access.caller import Caller
from grampus.domain.flow.elements import is_task_or_element
from grampus.domain.lineage import MAX_INPUT_TEXT, MAX_TASKS, SourceInput
from grampus.domain.secrets.url_passwords import hide_passwords
from grampus.errors import GrampusError
from grampus.experiments.messages import Call
from grampus.ids import is_run_id
from grampus.ledger.lineage.inputs import is_new_input

_API = "/api/2.0/mlflow/"


class _Tag(Struct):
    key: str
    value: str = ""


class _Part(Struct):
    tags: list[_Tag] = []


class _Logged(Struct):
    """A run has its tags in `data`, and a logged model in `info`."""

    data: _Part = msgspec.field(default_factory=_Part)
    info: _Part = msgspec.field(default_factory=_Part)


class _Dataset(Struct):
    name: str = ""
    digest: str = ""
    source: str = ""


class _Declared(Struct):
    dataset: _Dataset


class _Model(Struct):
    model_id: str = ""


class _Inputs(Struct):
    datasets: list[_Declared] = []
    models: list[_Model] = []


async def note_download(journal: Journal, caller: Caller, path: str, experiment: str) -> None:
    """Call it when an artifact is sent. The artifact leads on to the task that has logged it."""
    if not caller.run:
        return
    match path.split("/"):
        case [_, "models", id, "artifacts", *_] if id.replace("-", "").isalnum():
            name, route, query = f"models:/{id}", f"logged-models/{id}", ""
        case [_, id, "artifacts", top, *_] if id.isalnum():
            name, route, query = f"runs:/{id}/{top}", "runs/get", f"run_id={id}"
        case _:
            name, route, query = f"mlflow-artifacts:/{path}", "", ""
    backend, new = journal.backend, SourceInput("artifact", name[:MAX_INPUT_TEXT], experiment)
    if not await backend.reads.query(is_new_input, caller.run, new):
        return
    tags = await _read_tags(journal, Call(caller, "GET", _API + route, query)) if route else {}
    run, task = tags.get("grampus.run", ""), tags.get("grampus.task", "")
    if run == caller.run:
        return  # The run's own output is no input.
    await note_input(backend, caller, new)
    # Anybody who may write to the experiment can set these tags.
    if is_run_id(run) and is_task_or_element(task):
        await note_read(backend, caller, run, task)


async def _read_tags(journal: Journal, call: Call) -> dict[str, str]:
    with suppress(GrampusError):
        async with journal.turn():
            reply = await journal.ask(call)
        if reply.status == 200:
            for logged in msgspec.json.decode(reply.body, type=dict[str, _Logged]).values():
                return {tag.key: tag.value for tag in logged.data.tags + logged.info.tags}
    return {}


async def note_declared(journal: Journal, caller: Caller, body: bytes) -> None:
    """Call it with the body of a `log-inputs` request that MLflow has accepted."""
    try:
        declared = msgspec.json.decode(body, type=_Inputs)
    except msgspec.DecodeError:
        return
    for each in declared.datasets[: MAX_TASKS + 1]:
        name, digest = each.dataset.name[:MAX_INPUT_TEXT], each.dataset.digest[:MAX_INPUT_TEXT]
        new = SourceInput("declared", name, digest=digest, source=_address(each.dataset.source))
        await note_input(journal.backend, caller, new)
    for model in declared.models[: MAX_TASKS + 1]:
        new = SourceInput("declared", f"models:/{model.model_id}"[:MAX_INPUT_TEXT])
        await note_input(journal.backend, caller, new)


def _address(source: str) -> str:
    """Returns where an input comes from. MLflow describes that as JSON, which differs by kind."""
    try:
        fields = msgspec.json.decode(source, type=dict[str, object])
    except (msgspec.DecodeError, RecursionError):
        fields = {"uri": source}
    for key in ("uri", "url", "path", "table_name", "delta_table_name"):
        if isinstance(text := fields.get(key), str) and text:
            # The query of an address often has a signature.
            return str(hide_passwords(text.partition("?")[0]))[:MAX_INPUT_TEXT]
    return ""
