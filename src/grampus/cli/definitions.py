"""Reads definitions of workflows and services, from files and from answers of a server."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any

from grampus.cli.output import note, stdout_to_stderr
from grampus.errors import InvalidInput, Problem, UsageError
from grampus.system.project_root import is_project

if TYPE_CHECKING:
    from grampus.sdk.answers import ServiceInfo, WorkflowInfo
    from grampus.sdk.loading.load import Loaded


def load_all(files: list[str], *, projects: bool = False) -> list[Loaded]:
    """Returns the workflows that the files declare. Those that other workflows start come first.
    Raises InvalidInput with the problems of all files. `projects`: a folder with a project file is
    read with its subfolders."""
    from grampus.sdk.loading.load import load
    from grampus.sdk.loading.loaded import link_started
    from grampus.sdk.notices import labeled

    loaded: list[Loaded] = []
    problems: list[Problem] = []
    if "" in files:
        raise UsageError("the name of a file is empty")
    for path in dict.fromkeys(map(Path, files)):
        try:
            # The user's module may print while it is imported. That is not output of the command.
            with stdout_to_stderr():
                if projects and is_project(path):
                    loaded += _load_project(path)
                else:
                    loaded += load(path)
        except InvalidInput as error:
            problems += error.problems
    places: dict[str, str] = {}
    for each in loaded:
        source = source_text(each)
        before = places.setdefault(each.workflow.name, source)
        if before != source:
            kind = "workflow" if each.workflow.service is None else "service"
            text = f"the {kind} `{each.workflow.name}` is declared in {before} too"
            problems.append(Problem(text, source))
    if not problems and len(files) > 1:
        loaded, problems = link_started(loaded)
    if problems:
        raise InvalidInput(problems)
    for each in loaded:
        for notice in each.notes:
            note(labeled(notice))
    return loaded


def _load_project(folder: Path) -> list[Loaded]:
    from grampus.sdk.deploying.reading import load_project, open_project
    from grampus.sdk.loading.dag_files import has_airflow_file
    from grampus.sdk.notices import labeled

    project = open_project(folder)
    if has_airflow_file(folder):
        note("note: the Airflow DAGs aren't checked here: use `grampus deploy --dry-run`")
    loaded = load_project(project)
    for notice in (*project.notes, *project.skipped):
        note(labeled(notice))
    return loaded


def definition_of(info: WorkflowInfo | ServiceInfo) -> Any:
    """Returns the definition in an answer of the server. Raises ProtocolError if a newer version
    of Grampus wrote it."""
    import msgspec

    from grampus.domain.workflow import read_workflow
    from grampus.errors import ProtocolError

    try:
        return read_workflow(msgspec.json.encode(info.definition))
    except msgspec.ValidationError as error:
        raise ProtocolError(
            f"{info.name} was written by a newer version of Grampus: {error}"
        ) from error


def source_text(loaded: Loaded) -> str:
    """Returns the path of the file, escaped for a terminal."""
    from grampus.sdk.tracing.trace import display_path

    return display_path(str(loaded.source))
