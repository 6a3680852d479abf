"""Recognizes Airflow's DAG files, and tells people how to deploy them."""

from __future__ import annotations

import os
import re
import shlex
from itertools import chain, islice
from pathlib import Path

from grampus.system.project_root import find_root
from grampus.system.text_files import display_path, to_text

AIRFLOW_FILE = "airflow.yaml"
_VERSION = re.compile(r"""^airflow: *["']?\d""", re.MULTILINE)
_AIRFLOW = re.compile(rb"^(from|import) airflow\b", re.MULTILINE)
_GRAMPUS = re.compile(rb"^\s*(from|import) grampus\b", re.MULTILINE)
_DAG = re.compile(rb"\bDAG\(|@(\w+\.)*dag\b")
_MAX_SEARCHED = 200


def head_of(path: Path) -> bytes:
    if not (os.path.isfile(path) and os.access(path, os.R_OK)):
        return b""
    with path.open("rb") as file:
        return file.read(256 * 1024)


def has_airflow_file(folder: Path) -> bool:
    """A workflow, or a file of another tool, may have the same name."""
    return _VERSION.search(to_text(head_of(folder / AIRFLOW_FILE), "replace")) is not None


def find_airflow_root(folder: Path) -> Path | None:
    return next(filter(has_airflow_file, (folder, *folder.parents)), None)


def is_dag_file(path: Path) -> bool:
    text = head_of(path) if path.suffix == ".py" else b""
    return bool(_AIRFLOW.search(text) and _DAG.search(text) and not _GRAMPUS.search(text))


def advice_for(path: Path) -> str:
    """Returns how to deploy a DAG file or a folder with DAGs, or "" if the path is neither."""
    patterns = ("dags/**/*.py", "*.py", "*/*.py", "*/dags/*.py")
    files = chain.from_iterable(map(path.glob, patterns)) if os.path.isdir(path) else [path]
    if (file := next(filter(is_dag_file, islice(files, _MAX_SEARCHED)), None)) is None:
        return ""
    if root := find_airflow_root(file.parent):
        return (
            f"contains Airflow DAGs, which a worker has to read: run `{_command(root)}` (or check"
            " them with --dry-run), then `grampus run start DAG_ID`"
        )
    named = next((each for each in file.parents if each.name == "dags"), None)
    dags = named or (file.parent if file == path else path)
    root = find_root(dags) or (dags.parent if named else dags)
    lines = "the line `airflow: 2` or `airflow: 3` (the version that they were written for)"
    if dags not in (root, root / "dags") and dags.is_relative_to(root):
        lines += f" and the line `dags: {dags.relative_to(root).as_posix()}`"
    target = display_path(str(root / AIRFLOW_FILE))
    return f"contains Airflow DAGs: write {target} with {lines}, then run `{_command(root)}`"


def _command(root: Path) -> str:
    return f"grampus deploy {shlex.quote(display_path(str(root)))}"
