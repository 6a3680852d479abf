"""Searches a bundle for the variables of `domain.named_variables`, and notes in each
task which of them its files name."""

from __future__ import annotations

import io
import re
import zipfile

from msgspec.structs import replace

from grampus.domain.definition.used_files import UsedFiles
from grampus.domain.named_variables import (
    NAMED_VARIABLES,
    TICK_VARIABLE,
    variables_in,
)
from grampus.domain.tracking.mlflow_address import URI_VARIABLE
from grampus.domain.workflow import Notebook, Python, Shell, Task

#: Libraries load these files without being told their names.
_ENV_FILE = re.compile(r"(?:\A|/)\.env(?:\.(?!example|sample|template|dist)\w+)?\Z")
#: A larger file is data.
_MAX_TEXT = 16 * 1024 * 1024


class VariableSearch:
    """Workflows that share a bundle share this too."""

    def __init__(self, bundle: bytes) -> None:
        self._found: dict[str, set[str]] = {}
        # A bundle isn't compressed, and hardly any names one of them.
        if TICK_VARIABLE.encode() not in bundle and URI_VARIABLE.encode() not in bundle:
            return
        self._archive = zipfile.ZipFile(io.BytesIO(bundle))
        files = set(self._archive.namelist())
        self._used = UsedFiles(files, self._read)
        self._env_files = set(filter(_ENV_FILE.search, files))
        self._found = {file: names for file in files if (names := variables_in(self._read(file)))}

    def note_in(self, task: Task) -> Task:
        names = set[str]()
        runs_code = isinstance(task.action, Shell | Python | Notebook) and task.airflow is None
        if self._found and runs_code:
            files = self._used.reached_by(task) | self._env_files
            names.update(*(self._found[file] for file in files & self._found.keys()))
        if not names and NAMED_VARIABLES not in task.env:
            return task
        env = {name: text for name, text in task.env.items() if name != NAMED_VARIABLES}
        return replace(task, env=env | {NAMED_VARIABLES: " ".join(sorted(names))} if names else env)

    def _read(self, file: str) -> str:
        if self._archive.getinfo(file).file_size > _MAX_TEXT:
            return ""
        data = self._archive.read(file)
        return "" if b"\0" in data else data.decode(errors="replace")
