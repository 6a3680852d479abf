"""Keeps the text of a YAML number for a notebook whose default is a text: `1.10` is not 1.1.

Only the notebook knows the type, and a note has to be read from the cluster. So this happens when
a workflow is published, and not when its file is loaded.
"""

from __future__ import annotations

from contextlib import suppress
from urllib.parse import quote

from msgspec.structs import replace

from grampus.domain.workflow import Notebook, Task
from grampus.errors import NotFound
from grampus.http_client.transport import Transport
from grampus.sdk.http.documents import API
from grampus.sdk.loading.loaded import Loaded
from grampus.system.project_root import project_of


def with_written_params(transport: Transport, loaded: Loaded) -> Loaded:
    """Returns the workflow with the texts of its file for the params whose defaults are texts."""
    if not (written := loaded.written):
        return loaded
    from grampus.tasks.notebook.param_values import defaults_of

    def complete(task: Task) -> Task:
        action, field = task.action, f"tasks.{task.name}.notebook.params."
        if not isinstance(action, Notebook):
            return task
        texts = {name: written[field + name] for name in action.params if field + name in written}
        defaults = defaults_of(_read(transport, loaded, action)) if texts else {}
        kept = {n: text for n, text in texts.items() if n in defaults and defaults[n].type is str}
        return replace(task, action=replace(action, params=action.params | kept))

    tasks = tuple(map(complete, loaded.workflow.tasks))
    return replace(loaded, workflow=replace(loaded.workflow, tasks=tasks))


def _read(transport: Transport, loaded: Loaded, action: Notebook) -> bytes:
    """Returns the notebook, or nothing if it is missing, which its task reports."""
    with suppress(NotFound, OSError):
        if action.path is None:
            folder = loaded.source.parent
            return ((project_of(folder) or folder) / (action.file or "")).read_bytes()
        query = None if action.version is None else {"version": action.version}
        return transport.request("GET", f"{API}/notes/{quote(action.path)}", query=query).content
    return b""
