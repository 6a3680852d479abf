"""Refuses a trial whose sub-workflows differ from their published versions.

A task always starts the newest published version of a workflow, even in a trial. Without this
check, the trial would run old code in place of what the user has just edited.
"""

from __future__ import annotations

import io
import re
import shlex
import zipfile
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from grampus import ids
from grampus.domain.definition.file_changes import differs_beyond_files
from grampus.domain.workflow import Notebook, Task, Workflow, read_workflow
from grampus.errors import Forbidden, InvalidInput, NotFound, Refused, VersionMismatch
from grampus.http_client.transport import Transport, time_to_check
from grampus.sdk.answers import Deployment, FileDiff, WorkflowInfo
from grampus.sdk.checkout.file_rule import listed
from grampus.sdk.http.documents import Documents
from grampus.sdk.http.naming import segment
from grampus.sdk.loading.bundle import fits_bundle, pack
from grampus.sdk.loading.load import load
from grampus.sdk.loading.loaded import Loaded
from grampus.sdk.loading.used_code import used_code
from grampus.sdk.publishing.notebook_params import with_written_params
from grampus.sdk.publishing.server import Server
from grampus.system.text_files import display_path

#: The file and line of a recorded expression, which only error messages use.
_PLACE = re.compile(rb'\["at","[^"\\]*:\d+",')


class _SourceFile(Struct):
    text: str | None
    truncated: bool


def check_sub_workflows(transport: Transport, tried: Loaded) -> None:
    """Raises Refused unless each workflow that `tried` starts from its own code, directly or not,
    is published as it is in that code."""
    causes = [
        (each, cause)
        for each in _sub_workflows(tried)
        if (cause := _difference(transport, with_written_params(transport, each), tried))
    ]
    if not causes:
        return
    files = list(dict.fromkeys(display_path(str(each.source)) for each, _ in causes))
    first = shlex.quote(f"{files[0]}:{causes[0][0].workflow.name}")
    lines = [
        f"a trial of {tried.workflow.name} starts the published versions of its sub-workflows, and"
        " these don't match your code:",
        *(f"  {each.workflow.name}: {cause}" for each, cause in causes),
        f"To try a sub-workflow on its own: grampus run start {first} --trial",
        f"To publish them, and the rest of their files: grampus workflow apply {shlex.join(files)}",
    ]
    if causes[0][0].source.suffix == ".py":
        lines.append("To publish only a sub-workflow, pass its function to Client().apply()")
    raise Refused("\n".join(lines))


def _sub_workflows(tried: Loaded) -> list[Loaded]:
    """Also loads the files of those that are imported."""
    found, todo = {tried.workflow.name: tried}, [tried]
    files = dict[Path, dict[str, Loaded]]()
    while todo:
        parent = todo.pop()
        started = {each.workflow.name: each for each in parent.starts}
        for name, path in parent.declared_in.items():
            if name in started or name in found:
                continue
            if path not in files:
                files[path] = {each.workflow.name: each for each in load(path)}
            if name not in files[path]:
                raise Refused(
                    f"the sub-workflow {name} can't be compared with its published version, because"
                    f" applying {display_path(str(path))} leaves it out. Start the trial from"
                    " Python: Client().start(function, trial=True)"
                )
            started[name] = files[path][name]
        todo += (each for name, each in started.items() if name not in found)
        found = started | found
    return [found[name] for name in sorted(found) if name != tried.workflow.name]


def _difference(transport: Transport, sub: Loaded, tried: Loaded) -> str:
    """Returns how a sub-workflow differs from its published version, or ""."""
    api = Documents(transport)
    info = _published(api, sub.workflow.name)
    if info is None:
        return "it isn't published"
    try:
        published = msgspec.convert(info.definition, Workflow)
    except msgspec.ValidationError:
        return f"v{info.version} was published by a newer release of Grampus"
    if differs_beyond_files(_as_sub_run(published), _as_sub_run(sub.workflow)):
        return f"its definition has changed since v{info.version}"
    if published.bundle == sub.workflow.bundle:
        return ""
    try:
        changed = list(_changed_files(transport, sub, tried, info))
    except (Refused, InvalidInput, NotFound, VersionMismatch) as error:
        return f"its files differ from those of v{info.version}, and can't be compared: {error}"
    if not changed:
        return ""
    return (
        f"{listed(changed)} {'has' if len(changed) == 1 else 'have'} changed since v{info.version}"
    )


def _published(api: Documents, name: str) -> WorkflowInfo | None:
    path = f"/workflows/{segment(name)}"
    try:
        with suppress(Forbidden):  # Only authors see passwords.
            return api.get_definition(path, WorkflowInfo, {}, passwords=True)
        return api.get(path, WorkflowInfo)
    except NotFound:
        return None


def _as_sub_run(workflow: Workflow) -> Workflow:
    """Returns a definition without the parts that don't affect what a sub-run does."""
    plain = replace(
        workflow, tasks=tuple(map(_plain_task, workflow.tasks)), schedule=None, schedules={},
        description="", tags=(), owners=(), notify=(), deadline=None,
    )  # fmt: skip
    return read_workflow(_PLACE.sub(b'["at","",', plain.content()))


def _plain_task(task: Task) -> Task:
    action = task.action
    if isinstance(action, Notebook) and action.folder == "read" and task.cwd is None:
        action = replace(action, folder=None)  # The server fills in this default.
    return replace(task, action=action, description="")


def _changed_files(
    transport: Transport, sub: Loaded, tried: Loaded, info: WorkflowInfo
) -> Iterator[str]:
    """Yields the files that differ. A task can read any of them, so they all count, except for the
    parts of the tried file that the sub-workflow doesn't use."""
    api, bundle = Documents(transport), _code_of(sub.bundle)
    server, unread = Server(transport), list[str]()
    for file in _compare_bundles(server, sub):
        if _is_tried_file(file, bundle, tried):
            old = "" if file.change == "added" else _published_text(api, info, file.path)
            # Without its name: a graph's own function doesn't run on workers.
            definition = replace(_as_sub_run(sub.workflow), name="").content().decode()
            if old is not None:
                before = used_code(file.path, definition, bundle | {file.path: old.encode()})
                if before == used_code(file.path, definition, {file.path: b""} | bundle):
                    continue
        elif file.change == "removed" and fits_bundle(path := sub.source.parent / file.path):
            # Applying a folder publishes more files than loading one workflow finds.
            published = _published_text(api, info, file.path)
            if published is None:
                unread.append(file.path)
                continue
            with suppress(OSError, UnicodeDecodeError):
                if path.read_bytes().decode("utf-8-sig") == published:
                    continue
        yield file.path
    if unread:
        yield from _changed_on_disk(server, sub, unread)


def _changed_on_disk(server: Server, sub: Loaded, paths: list[str]) -> list[str]:
    """The server doesn't return binary or large files, so it gets a bundle of them to compare."""
    folder = sub.source.parent
    bundle, _ = pack(folder, (folder / path for path in paths), sub.source)
    if bundle is None:
        return paths
    workflow = replace(sub.workflow, bundle=ids.content_hash(bundle))
    files = _compare_bundles(server, replace(sub, workflow=workflow, bundle=bundle))
    return [file.path for file in files if file.path in paths]


def _compare_bundles(server: Server, sub: Loaded) -> list[FileDiff]:
    """Asks for a plan, which publishes nothing."""
    server.store_bundles([sub])
    content = sub.workflow.content()
    body = {"items": [{"definition": msgspec.Raw(content)}]}
    plan = server.api.post("/deployments:plan", Deployment, body, work=time_to_check(content))
    for item in plan.items:
        if item.kind == "workflow" and item.name == sub.workflow.name:
            return item.files
    raise Refused("; ".join(plan.refusals))


def _code_of(bundle: bytes | None) -> dict[str, bytes]:
    """Returns the files of a bundle that can import or run others, or declare workflows."""
    if bundle is None:
        return {}
    with zipfile.ZipFile(io.BytesIO(bundle)) as archive:
        suffixes = ".py", ".sh", ".ipynb", ".yaml", ".yml"
        return {name: archive.read(name) for name in archive.namelist() if name.endswith(suffixes)}


def _is_tried_file(file: FileDiff, bundle: dict[str, bytes], tried: Loaded) -> bool:
    """Paths in a bundle may start at any folder above the file."""
    if not tried.source.as_posix().endswith(f"/{file.path}"):
        return False
    return file.change == "removed" or bundle.get(file.path) == tried.source.read_bytes()


def _published_text(api: Documents, info: WorkflowInfo, path: str) -> str | None:
    query = {"path": path, "version": info.version}
    file = api.get(f"/workflows/{segment(info.name)}/file", _SourceFile, query)
    return None if file.truncated else file.text
