"""Reads all workflows and services of a project."""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

import msgspec

from grampus.domain.definition.origin import SOURCE_FORMAT, SOURCE_NAME
from grampus.domain.scalars.suggestions import few_suggestions
from grampus.errors import MAX_PROBLEMS, InvalidInput, Problem, UsageError
from grampus.sdk.checkout.project_format import UPGRADE
from grampus.sdk.deploying.airflow.file import read_airflow_file
from grampus.sdk.loading.dag_files import AIRFLOW_FILE, advice_for, has_airflow_file, is_dag_file
from grampus.sdk.loading.load import DECLARES_NOTHING, finish, load_file
from grampus.sdk.loading.loaded import Loaded
from grampus.sdk.loading.project.file import ProjectFile, read_project_file
from grampus.sdk.loading.project.tree import Project
from grampus.system.project_root import PROJECT_FILE, find_root, is_project
from grampus.system.text_files import display_path

_OF_AIRFLOW = ("/logs/", "/airflow.db", "airflow.cfg", "/airflow_settings.yaml")


def open_project(folder: Path, source: str | None = None) -> Project:
    """Returns the project whose root is `folder`. `source` takes the place of its name.

    Raises UsageError."""
    root = Path(os.path.abspath(folder))
    if not os.path.isdir(root):
        text = advice_for(root) or "is not a folder: name the root of the project"
        raise UsageError(f"{folder} {text}")
    if source is not None and not re.fullmatch(SOURCE_NAME, source):
        raise UsageError(f"{source!r} is not a valid name of a source: use {SOURCE_FORMAT}")
    if has_airflow_file(root):
        return _open_with_dags(root, source)
    if is_project(root):
        file = read_project_file(root)
        return Project(root, msgspec.structs.replace(file, name=source or file.name))
    if (above := find_root(root)) is not None:
        raise UsageError(
            f"{root} is only a part of a project: deploy all of it, with grampus deploy {above}"
        )
    if (root / AIRFLOW_FILE).is_file():
        raise UsageError(
            f"{root / AIRFLOW_FILE} needs the line `airflow: 2` or `airflow: 3`: the version that"
            " your DAGs were written for"
        )
    if advice := advice_for(root):
        raise UsageError(f"{root} {advice}")
    raise UsageError(
        f"{root} has no {PROJECT_FILE}: create it with `grampus init"
        f"{f' --name {source}' if source else ''}`. Workers then get all files that git doesn't"
        " ignore, and paths in tasks start at that folder"
    )


def _open_with_dags(root: Path, source: str | None) -> Project:
    """A folder with an airflow.yaml is a project, with or without a project file."""
    airflow = read_airflow_file(root)
    if is_project(root):
        file = read_project_file(root, with_dags=True)
        if airflow.project not in ("", file.name):
            raise UsageError(f"{PROJECT_FILE} names the project: remove `project` in airflow.yaml")
    else:
        name = re.sub(r"[^A-Za-z0-9]+", "-", root.name).strip("-")[:64]
        file = ProjectFile(airflow.project or name or "airflow")
    # Airflow leaves its logs and database here, and its settings contain keys.
    exclude = (*file.exclude, *airflow.exclude, *_OF_AIRFLOW)
    if isinstance(airflow.config, str):
        exclude += (f"/{glob.escape(os.path.normpath(airflow.config))}",)
    return Project(root, msgspec.structs.replace(file, name=source or file.name, exclude=exclude))


@few_suggestions()
def load_project(project: Project) -> list[Loaded]:
    """Returns all workflows and services. Raises InvalidInput with the problems of all files."""
    loaded: list[Loaded] = []
    problems: list[Problem] = []
    first: dict[str, Path] = {}
    has_dags = has_airflow_file(project.root)
    for path in project.sources:
        if has_dags and is_dag_file(path):
            continue
        found, wrong = load_file(path, project)
        if [each.message for each in wrong] == [DECLARES_NOTHING]:
            continue  # A module with tasks or helpers.
        problems += wrong
        for each in found:
            if (other := first.setdefault(each.workflow.name, path)) == path:
                loaded.append(each)
            else:
                text = f"`{each.workflow.name}` is declared in {display_path(str(other))} too"
                problems.append(Problem(text, display_path(str(path))))
        if len(problems) >= MAX_PROBLEMS:
            break
    if project.imports:
        others = (each for each in project.whole.files if each not in project.sources)
        data_files = [each for each in others if each.suffix != ".py"]
        project.imports.save([project.root / PROJECT_FILE, *data_files])
    problems += project.problems
    if not project.file.workflows:
        problems += _beside_dags(project)
    if has_dags and not loaded:
        project.skipped.clear()  # Such as the YAML files of a DAG factory.
        return finish([], problems)
    if not has_dags and (advice := advice_for(project.root)):
        project.notes.append(Problem(advice, display_path(str(project.root))))
    if not loaded and not problems:
        text = "no file of this project declares a workflow or service"
        problems += [Problem(text, display_path(str(project.root))), *project.notes]
    return finish(loaded, problems)


def _beside_dags(project: Project) -> Iterator[Problem]:
    """A folder of DAGs needs no `workflows`, unless it has workflows of Grampus too."""
    for path in project.declaring_files():
        if not is_dag_file(path):
            text = f"declares a workflow beside the Airflow DAGs: {UPGRADE}"
            if not is_project(project.root):
                text += f". Begin the new {PROJECT_FILE} with `project: {project.file.name}`"
            yield Problem(text, display_path(str(path)))
            return


def check_gone(project: Project, loaded: Sequence[Loaded], gone: Iterable[tuple[str, str]]) -> None:
    """Raises InvalidInput if workflows may only seem to be gone, because a file was skipped.
    `gone` has the name and the file of each workflow that pruning would remove."""
    if gone := list(gone):
        read = {*project.sources, *(each.source for each in loaded)}
        if problems := [*_still_there(project, read, gone), *project.skipped]:
            raise InvalidInput(problems)


def _still_there(
    project: Project, read: set[Path], gone: Sequence[tuple[str, str]]
) -> Iterator[Problem]:
    for name, file in gone:
        path = project.root / file
        if not file or path in read or project.is_excluded(path):
            continue
        if os.path.lexists(path):
            text = (
                f"has declared {name}, and is now skipped, so --prune is refused. Repair the file,"
                f" delete it, or run `grampus workflow delete {name}`"
            )
            yield Problem(text, display_path(str(path)))
        elif project.lacks(path):
            text = (
                f"declares {name}, and is missing from this checkout, so --prune is refused: check"
                " out the whole project, with its submodules"
            )
            yield Problem(text, display_path(str(path)))
