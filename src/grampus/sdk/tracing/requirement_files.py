"""Reads the requirements in a file: `requirements.txt`, `pyproject.toml` or `conda.yaml`.

Files of other tools are refused with the command that exports them.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from pathlib import Path

from grampus.domain.definition.canonical_forms import index_first, split_option
from grampus.domain.definition.project_lines import (
    ITSELF,
    LOCK,
    PYPROJECT,
    ProjectLine,
)
from grampus.domain.definition.requirements import (
    CONSTRAINT,
    canonical_line,
    canonical_lines,
    is_path,
)
from grampus.errors import InvalidInput, Problem
from grampus.sdk.tracing.conda_files import read_conda
from grampus.sdk.tracing.project_files import PDM_EXPORT, POETRY_EXPORT, UV_EXPORT, read_project
from grampus.sdk.tracing.uv_projects import (
    check_project,
    locked_requirements,
)
from grampus.system.text_files import decode_text, display_path

#: Maximum size of a file in bytes. Neither people nor `pip freeze` write longer lists.
MAX_BYTES = 1 << 20
#: Maximum depth of files that include others with `-r`, and maximum number of files.
MAX_DEPTH, MAX_FILES = 5, 100
#: Options that include another file. The value is True if its requirements are constraints.
_INCLUDES = {"-r": False, "--requirement": False, "-c": True, "--constraint": True}
_COMMENT = re.compile(r"(?:^|\s)#.*")
#: `pyproject.toml[extra,other]` or `pyproject.toml:group`.
_SELECTION = re.compile(r"(.*(?:\.toml|uv\.lock))\s*(?:\[([^\]]*)\]|:(\S+))")
_COMPILE = "run `uv pip compile {} -o requirements.txt`, and require that file"
_BY_HAND = "list its packages in a requirements.txt or a conda.yaml"
#: Files of other tools, with what to do instead.
_FOREIGN = {
    r"uv\.lock": UV_EXPORT,
    r"poetry\.lock": POETRY_EXPORT,
    r"pdm\.lock": PDM_EXPORT,
    r"Pipfile(\.lock)?": "run `pipenv requirements > requirements.txt`, and require that file",
    r"setup\.(py|cfg)": _COMPILE,
    r"pylock(\.\w+)?\.toml|(pixi|uv)\.toml|pixi\.lock|conda-lock\.ya?ml": _BY_HAND,
    r".*\.(py|ipynb|json|cfg|ini)": _BY_HAND,
}
#: Returns the line that hands a file to uv on the workers, or None if it has to be read here.
ForUv = Callable[[Path], str | None]
#: Returns the local file for the value of `-c` in a file of this folder. It may download a URL.
Locate = Callable[[str, Path], Path]


def read_requirements(
    path: Path,
    *,
    with_paths: bool = False,
    notes: list[Problem] | None = None,
    for_uv: ForUv | None = None,
    locate: Locate | None = None,
) -> tuple[str, ...]:
    """Returns the requirements of a file in canonical form. The name of a `pyproject.toml` may end
    with `[extras]` or `:group`. `with_paths`: whether a requirement may be a file or folder.
    Warnings are added to `notes`. `for_uv` is asked about this file and those that it includes.

    Raises InvalidInput with all problems."""
    reader = _Reader(with_paths, [] if notes is None else notes, for_uv, locate)
    found = reader.read_file(path, 0, False)
    if reader.problems:
        raise InvalidInput(reader.problems)
    return canonical_lines(index_first(canonical_lines(found)))


def without_selection(name: str) -> str:
    """Returns the name of a file without the extras or the group at its end."""
    match = _SELECTION.fullmatch(name)
    return match[1] if match else name


def as_itself(line: str) -> str:
    """Returns the canonical line for `.` and `-e .`, and any other line unchanged."""
    match = re.fullmatch(r"(?:-e *|--editable[ =])?\./?(\[[\w, .-]*\])?", line.strip())
    return ITSELF + (match[1] or "") if match else line


def check_requirement(line: str, with_paths: bool = False) -> str:
    """Returns what is wrong with a requirement, or "" if workers can install it. `with_paths`: see
    `read_requirements`."""
    try:
        text = canonical_line(line)
    except ValueError as error:
        return str(error)
    if is_path(text) and not with_paths:
        return f"{line!r} is a file, which workers do not have: name a published package"
    return ""


class _Reader:
    """Reads one file with all that it includes, and collects their problems."""

    def __init__(
        self, with_paths: bool, notes: list[Problem], for_uv: ForUv | None, locate: Locate | None
    ) -> None:
        self._locate = locate
        self._for_uv = for_uv
        self._with_paths = with_paths
        self._notes = notes
        self._files = 0
        self.problems: list[Problem] = []

    def read_file(self, path: Path, depth: int, is_constraint: bool) -> list[str]:
        """Returns the requirements of a file. With `is_constraint` each only limits what others
        require."""
        self._files += 1
        if self._for_uv and not is_constraint and (line := self._for_uv(path)):
            return [line]
        file = Path(without_selection(str(path)))
        place, found = display_path(str(file)), []
        for number, text in self._lines(file, _SELECTION.fullmatch(str(path)), place):
            text = as_itself(text)
            option, value = split_option(text)
            other = file.parent / value.removeprefix("file:")
            if self._locate and _INCLUDES.get(option) and re.search(r"/|\.txt", value):
                other = self._locate(value, file.parent)
                value = str(other)
            if option in _INCLUDES and value and not _is_limit(option, value, other):
                if "://" in value:
                    problem = "includes a URL: download the file, and keep it beside this one"
                elif depth >= MAX_DEPTH or self._files >= MAX_FILES:
                    problem = "includes too many files"
                else:
                    found += self.read_file(other, depth + 1, is_constraint or _INCLUDES[option])
                    continue
            else:
                if is_constraint and not option:
                    text = f"{CONSTRAINT} {text}"
                problem = check_requirement(text, self._with_paths)
            if not problem:
                found.append(text)
            elif (new := Problem(problem, place, number)) not in self.problems[-MAX_FILES:]:
                self.problems.append(new)
        return found

    def _lines(
        self, file: Path, selection: re.Match[str] | None, place: str
    ) -> Iterable[tuple[int | None, str]]:
        """Returns the content of a file as lines for pip, with their numbers if these are known."""
        for names, advice in _FOREIGN.items():
            if re.fullmatch(names, file.name, re.I):
                text = f"is not a list of requirements: {advice.format(file.name)}"
                raise InvalidInput([Problem(text, place)])
        text, suffix = _read_text(file, place), file.suffix.lower()
        note = partial(self._add_note, place)
        if suffix in (".yaml", ".yml"):
            lines, problems = read_conda(text, note)
            self.problems += [Problem(problem, place, None, "dependencies") for problem in problems]
        elif suffix == ".toml":
            _, extras, group = selection.groups("") if selection else ("", "", "")
            beside = file.with_name("uv.toml")
            uv_toml = _read_text(beside, display_path(str(beside))) if beside.is_file() else ""
            try:
                lines = read_project(text, re.findall(r"[^\s,]+", extras), group, uv_toml, note)
                if file.name == PYPROJECT and file.with_name(LOCK).is_file():
                    named = ProjectLine("", PYPROJECT, tuple(re.findall(r"[^\s,]+", extras)), group)
                    for warning in check_project(file.parent, named):
                        note(warning)
                    lines = [line for line in lines if line.startswith("--")]
                    lines.append(locked_requirements(file.parent, named))
            except (ValueError, RecursionError) as error:
                raise InvalidInput([Problem(str(error), place)]) from None
        else:
            return _logical_lines(text)
        return [(None, text) for line in lines for _, text in _logical_lines(line)]

    def _add_note(self, place: str, text: str) -> None:
        if (note := Problem(text, place)) not in self._notes:
            self._notes.append(note)


def _logical_lines(content: str) -> Iterator[tuple[int, str]]:
    """Yields the lines that are not empty, with the number of their first part: continued lines are
    joined, and comments are removed."""
    parts: list[str] = []
    for number, line in enumerate([*content.split("\n"), ""], 1):
        if line.lstrip().startswith("#"):
            line = ""
        if line.endswith("\\"):
            parts.append(line[:-1])
            continue
        if text := " ".join(_COMMENT.sub("", "".join([*parts, line])).split()):
            yield number - len(parts), text
        parts = []


def _is_limit(option: str, value: str, file: Path) -> bool:
    """Returns True for a line such as `--constraint numpy<2`. For pip the option names a file."""
    is_file = value.endswith((".txt", ".in", ".lock")) or os.path.isfile(file)
    return option == CONSTRAINT and not is_file


def _read_text(path: Path, place: str) -> str:
    try:
        with path.open("rb") as file:
            data = file.read(MAX_BYTES + 1)
    except OSError as error:
        raise InvalidInput([Problem(f"cannot be read: {error.strerror}", place)]) from error
    if len(data) > MAX_BYTES:
        raise InvalidInput([Problem("is too large for a list of requirements", place)])
    return decode_text(data, place)
