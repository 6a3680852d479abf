"""Finds the files that a project would upload for the first time, because it now ships whole.

A project that was deployed in format 1 has sent only the files that its workflows named.
The others may be private, so somebody has to confirm them, once.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from functools import cache, partial
from pathlib import Path
from typing import Protocol

import msgspec
from msgspec import Struct

from grampus.domain.definition.import_path import IMPORT_PATH
from grampus.domain.workflow import Notebook, Python, Workflow, read_workflow
from grampus.errors import Forbidden, NotFound, Refused
from grampus.sdk.answers import WorkflowInfo
from grampus.sdk.loading.loaded import Loaded
from grampus.sdk.loading.missing_code import files_of
from grampus.system.portable import relative_name
from grampus.system.project_root import PROJECT_FILE

_MAX_LISTED = 100


class Member(Struct):
    name: str
    file: str
    bundle: str | None


class Source(Struct):
    """What a project has deployed."""

    number: int
    commit: str
    members: list[Member]
    takes_repository: bool = False


class Deployed(Protocol):
    """The requests of `Server` that tell what a project has sent."""

    def source(self, name: str) -> Source: ...
    def find_workflow(self, name: str) -> WorkflowInfo | None: ...
    def bundle_files(self, hash: str) -> list[str]: ...


def find_new_files(
    server: Deployed, root: Path, members: Sequence[Member], loaded: Sequence[Loaded]
) -> list[str]:
    """Returns the files of `loaded` that the `members` of its project didn't get. Returns none for
    a project that has never been deployed, or that ships whole already."""
    stored, listed = cache(server.bundle_files), cache(files_of)
    sent = {PROJECT_FILE, *(each.file for each in members)}
    for member in members:
        if member.bundle is None or (info := server.find_workflow(member.name)) is None:
            continue
        with suppress(NotFound):  # Its bundle is lost, so all of its files count as new.
            workflow = read_workflow(msgspec.json.encode(info.definition))
            if _ships_whole(workflow, member.file, partial(stored, member.bundle)):
                return []
            sent.update(_find_path(root, member.file, name) for name in stored(member.bundle))
    new: set[str] = set()
    for each in loaded if members else ():
        file = relative_name(each.source, root)
        if _ships_whole(each.workflow, file, partial(listed, each.bundle)):
            new.update(listed(each.bundle))
    return sorted(new - sent)


def _ships_whole(workflow: Workflow, file: str, files: Callable[[], Collection[str]]) -> bool:
    """Returns True if a workflow that `file` declares was packed with its whole project."""
    if any(task.airflow is not None for task in workflow.tasks):
        return True
    if importing := [x for x in workflow.tasks if isinstance(x.action, Python | Notebook)]:
        return IMPORT_PATH in importing[0].env
    return {PROJECT_FILE, file}.issubset(files())


def _find_path(root: Path, file: str, name: str) -> str:
    """Returns the path in the project of a name in the bundle that was guessed for `file`."""
    paths = (os.path.join(base, name) for base in (os.path.dirname(file), "", "src"))
    return next((path for path in paths if os.path.lexists(root / path)), name)


def describe_new_files(names: Sequence[str]) -> str:
    lines = [f"  {name}" for name in names[:_MAX_LISTED]]
    if len(names) > _MAX_LISTED:
        lines.append(f"  and {len(names) - _MAX_LISTED} more")
    head = (
        "this project's last deployment sent only some of its files. Workers now get all of them,"
        " and the project's authors can read them. These are new:"
    )
    return "\n".join([head, *lines, f"List private ones under `exclude` in {PROJECT_FILE}"])


def refuse_new_files(names: Sequence[str]) -> None:
    if names:
        text = "To send them, run `grampus deploy` in a terminal, or with --yes"
        raise Refused(f"{describe_new_files(names)}. {text}\nnothing was uploaded")


def check_unconfirmed(server: Deployed, loaded: Sequence[Loaded]) -> None:
    """Raises Refused if single workflows of a project would upload what its deployment has to ask
    about."""
    for project in dict.fromkeys(each.project for each in loaded if each.project):
        own = [each for each in loaded if each.project == project]
        with suppress(Forbidden):  # A token may be limited to publishing.
            members = server.source(project.name).members
            refuse_new_files(find_new_files(server, project.root, members, own))
