"""`grampus init`: creates a small project."""

from __future__ import annotations

import os
import re
import shlex
from pathlib import Path
from typing import Annotated

import typer

from grampus.cli.options import Format, Output
from grampus.cli.output import escape, note, print_json
from grampus.errors import UsageError
from grampus.system.portable import relative_name


def init(
    folder: Annotated[
        str, typer.Argument(metavar="DIR", help="Where to create it (default: here).")
    ] = ".",
    name: Annotated[
        str | None,
        typer.Option("--name", metavar="NAME", help="Name of the project (default: the folder's)."),
    ] = None,
    output: Output = Format.text,
) -> None:
    """Create a project with a workflow, a test and a CI job.

    Its AGENTS.md points coding assistants to the manual. Files that exist are never overwritten.
    A folder that has workflows already gets no example.

    \b
    Example:
      grampus init analytics
      cd analytics
      grampus deploy
    """
    from grampus.cli.project.template import EDITOR_SETTINGS, SCHEMA_FILE, project_files
    from grampus.domain.definition.origin import SOURCE_FORMAT, SOURCE_NAME
    from grampus.system.project_root import find_root

    root = Path(os.path.abspath(folder))
    if name is not None and not re.fullmatch(SOURCE_NAME, name):
        raise UsageError(f"{name!r} is not a valid name of a project: use {SOURCE_FORMAT}")
    if (above := find_root(root)) not in (None, root):
        raise UsageError(f"{root} is inside of the project {above}: choose a folder outside of it")
    name = name or re.sub(r"[^A-Za-z0-9_.-]+", "-", root.name).strip("_.-")[:64] or "project"
    sources = _find_workflows(root, name) if root.is_dir() else []
    has_workflows = bool(sources)
    # Listing the root itself would import scripts such as setup.py.
    paths = {relative_name(path if path.parent == root else path.parent, root) for path in sources}
    listed = sorted(path for path in paths if paths.isdisjoint(map(str, Path(path).parents)))
    files = project_files(
        root, name, with_example=not has_workflows, workflows=listed or ["workflows"]
    )
    created = _create(files)
    shown = {path: relative_name(path, root) for path in files}
    if output is Format.json:
        kept = [shown[path] for path in files if path not in created]
        print_json({"root": str(root), "created": [shown[path] for path in created], "kept": kept})
        return
    for path in files:
        print(f"{'created' if path in created else 'kept   '} {escape(shown[path])}")
    if has_workflows and above is None:
        note(f"note: deploying imports every Python file in {escape(', '.join(listed))}")
    if root / SCHEMA_FILE in created and root / EDITOR_SETTINGS not in created:
        note(f"note: for completion in YAML, add {SCHEMA_FILE} to `yaml.schemas` in your editor")
    for path in created:
        if path.parent.name == ".gitlab":
            note(f"note: add `include: .gitlab/{path.name}` to your .gitlab-ci.yml")
    steps = [f"cd {shlex.quote(folder)}"] * (root != Path.cwd())
    steps.append("grampus up                            start a node, in another terminal")
    if has_workflows:
        steps.append("grampus deploy --dry-run              see what a deployment would do")
    else:
        steps.append("grampus deploy                        publish the project")
        steps.append("grampus run start orders --wait       run its workflow")
        steps.append("pytest                                test it, without a node")
    note("\n  ".join(["\nNext:", *steps]))


def _find_workflows(root: Path, name: str) -> list[Path]:
    """Returns the files that declare workflows already."""
    from grampus.sdk.deploying.reading import open_project
    from grampus.sdk.loading.dag_files import has_airflow_file
    from grampus.sdk.loading.project.file import ProjectFile
    from grampus.sdk.loading.project.tree import Project
    from grampus.system.project_root import is_project

    is_known = is_project(root) or has_airflow_file(root)
    project = open_project(root) if is_known else Project(root, ProjectFile(name))
    return list(project.sources or project.declaring_files())


def _create(files: dict[Path, str]) -> list[Path]:
    """Writes the files that don't exist, and returns them. If that fails, none is left."""
    created = []
    try:
        for path, text in files.items():
            if not os.path.lexists(path):
                path.parent.mkdir(parents=True, exist_ok=True)
                with path.open("x", encoding="utf-8", newline="\n") as file:
                    created.append(path)
                    file.write(text)
    except OSError as error:
        for path in created:
            path.unlink()
        raise UsageError(f"cannot create {error.filename}: {error.strerror}") from None
    return created
