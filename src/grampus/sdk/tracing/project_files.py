"""Reads the dependencies in a `pyproject.toml`: those of the project, its extras and its groups.

Tasks use this only for projects without a lock file or settings for uv; the others go to uv as they
are (`uv_projects`). uv's settings are translated only where no bundle can carry the project's
files, as for a model. Don't extend that translation.
"""

from __future__ import annotations

import re
import tomllib
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from grampus.domain.definition.canonical_forms import canonical_name
from grampus.domain.definition.requirements import CONSTRAINT
from grampus.system.toml_limits import load_toml

_HEAD = re.compile(r"\s*([A-Za-z0-9._-]+)\s*(?:\[([^\]]*)\])?[^;]*(?:;(.*))?", re.S)
_THEN = "and require that file"
UV_EXPORT = (
    "run `uv export --no-emit-project --no-hashes -o requirements.txt` (with `--emit-index-url` if"
    f" the project has indexes of its own), {_THEN}"
)
POETRY_EXPORT = f"run `poetry export --without-hashes -o requirements.txt`, {_THEN}"
PDM_EXPORT = f"run `pdm export --no-hashes -o requirements.txt`, {_THEN}"
#: Settings of uv with their options. Those for all packages come before those for single ones.
_UV_OPTIONS = {
    "extra-index-url": "--extra-index-url",
    "constraint-dependencies": CONSTRAINT,
    "no-build": "--only-binary",
    "only-binary": "--only-binary",
    "no-binary": "--no-binary",
    "no-build-package": "--only-binary",
    "no-binary-package": "--no-binary",
}
_CHOICE_OF_VERSIONS = ("exclude-newer", "index-strategy", "prerelease", "resolution")


def read_project(
    text: str, extras: Iterable[str], group: str, uv_toml: str, note: Callable[[str], None]
) -> list[str]:
    """Returns lines of a requirements file: the dependencies of the project with these `extras`, or
    only those of `group`. `uv_toml` is the text of that file beside the project, or "". `note` gets
    what the user should know. Raises ValueError."""
    try:
        document = load_toml(text)
    except tomllib.TOMLDecodeError as error:
        raise ValueError(f"is not valid TOML: {error}") from None
    try:
        settings = {**_table(document, "tool", "uv"), **load_toml(uv_toml)}
    except tomllib.TOMLDecodeError as error:
        raise ValueError(f"has a uv.toml beside it that is not valid TOML: {error}") from None
    project = _Project(document)
    if group:
        project.add_group(group)
    else:
        project.add_project(extras)
    _check_sources(document, project.lines)
    return [*_uv_options(settings, note), *project.lines]


class _Project:
    def __init__(self, document: Mapping[str, Any]) -> None:
        self._document = document
        self._project = _table(document, "project")
        self._name = canonical_name(str(self._project.get("name", "")))
        self._dynamic = _table(document, "tool", "setuptools", "dynamic")
        in_files = _table(self._dynamic, "optional-dependencies")
        self._extras = _by_name(
            _table(self._project, "optional-dependencies")
            or {name: _includes(_table(in_files, name)) for name in in_files}
        )
        self._groups = _by_name(_table(document, "dependency-groups"))
        self._added: set[str] = set()
        self.lines: list[str] = []

    def add_project(self, extras: Iterable[str]) -> None:
        if self._is_new("project"):
            self._add(self._dependencies(), "project.dependencies")
        for extra in map(canonical_name, extras):
            if extra not in self._extras:
                raise ValueError(f"has no extra {extra!r}: {self._choices()}")
            if self._is_new(f"extra {extra}"):
                self._add(self._extras[extra], f"project.optional-dependencies.{extra}")

    def add_group(self, group: str) -> None:
        group = canonical_name(group)
        if group not in self._groups:
            raise ValueError(f"has no dependency group {group!r}: {self._choices()}")
        if self._is_new(f"group {group}"):
            self._add(self._groups[group], f"dependency-groups.{group}")

    def _is_new(self, part: str) -> bool:
        is_new = part not in self._added
        self._added.add(part)
        return is_new

    def _dependencies(self) -> object:
        if "dependencies" in self._project:
            return self._project["dependencies"]
        if _table(self._document, "tool", "poetry", "dependencies"):
            raise ValueError(f"has its dependencies in Poetry's own format: {POETRY_EXPORT}")
        if "dependencies" in _texts(self._project.get("dynamic", []), "project.dynamic"):
            files = _table(self._dynamic, "dependencies")
            if "file" not in files:
                raise ValueError(f"has dependencies that only its build can tell: {UV_EXPORT}")
            return _includes(files)
        if not self._project:
            raise ValueError(f"has no table [project] with dependencies: {self._choices()}")
        return []

    def _add(self, entries: object, key: str) -> None:
        if not isinstance(entries, list):
            raise ValueError(f"{key} has to be a list of requirements")
        for entry in entries:
            match entry:
                case {"include-group": str(group)}:
                    self.add_group(group)
                case str() if (head := _HEAD.match(entry)) and self._is_project(head[1]):
                    if head[3]:
                        raise ValueError(f"{entry!r} in {key} has a condition: {UV_EXPORT}")
                    self.add_project(re.findall(r"[^\s,]+", head[2] or ""))
                case str():
                    self.lines.append(entry)
                case _:
                    raise ValueError(f"{key} has to be a list of requirements")

    def _is_project(self, name: str) -> bool:
        return canonical_name(name) == self._name

    def _choices(self) -> str:
        choices = [f"pyproject.toml[{extra}]" for extra in self._extras]
        choices += [f"pyproject.toml:{group}" for group in self._groups]
        return f"you can name {', '.join(choices[:20])}" if choices else "list the packages instead"


def _check_sources(document: Mapping[str, Any], lines: list[str]) -> None:
    """Raises ValueError if a tool takes packages from another place than `lines` say."""
    for tool, advice in (("poetry", POETRY_EXPORT), ("pdm", PDM_EXPORT)):
        if _table(document, "tool", tool).get("source"):
            raise ValueError(f"names indexes in tool.{tool}.source: {advice}")
    names = {canonical_name(head[1]) for line in lines if (head := _HEAD.match(line))}
    for name, poetry in _by_name(_table(document, "tool", "poetry", "dependencies")).items():
        if name in names and isinstance(poetry, Mapping) and {"git", "path", "url"} & set(poetry):
            raise ValueError(f"names the source of {name} for Poetry only: {POETRY_EXPORT}")
    if _table(document, "tool", "pdm", "resolution", "overrides"):
        raise ValueError(f"has tool.pdm.resolution.overrides: {PDM_EXPORT}")
    for name in sorted(names & set(_by_name(_table(document, "tool", "uv", "sources")))):
        raise ValueError(
            f"names the source of {name} in tool.uv.sources, which workers do not read: list the"
            f" packages with `{name} @ URL`, a path or `--extra-index-url`, or {UV_EXPORT}"
        )


def _uv_options(settings: Mapping[str, Any], note: Callable[[str], None]) -> list[str]:
    """Returns the settings of uv as options. Raises ValueError for those that no option expresses,
    unless they only choose among the allowed versions."""
    uv = {**settings, **_table(settings, "pip")}
    for key in ("override-dependencies", "exclude-dependencies", "find-links", "no-index"):
        if uv.get(key):
            raise ValueError(f"has uv's setting {key}, which workers do not read: {UV_EXPORT}")
    for key in filter(uv.get, _CHOICE_OF_VERSIONS):
        note(f"workers do not read uv's setting {key}: to get the same versions, {UV_EXPORT}")
    options = [f"--index-url {url}" for url in _texts(uv.get("index-url", []), "index-url")]
    for index in uv["index"] if isinstance(uv.get("index"), list) else ():
        if isinstance(index, Mapping) and not index.get("explicit"):
            if index.get("format") == "flat":
                raise ValueError("has a flat index: set it in the uv.toml of the workers instead")
            option = "--index-url" if index.get("default") else "--extra-index-url"
            options.append(f"{option} {index.get('url', '')}")
    for key, option in _UV_OPTIONS.items():
        value = uv.get(key) or []
        options += [f"{option} {x}" for x in _texts(":all:" if value is True else value, key)]
    return options


def _includes(table: Mapping[str, Any]) -> list[str]:
    """Returns the lines that include the files which setuptools reads for `{file = […]}`."""
    return [f"-r {file}" for file in _texts(table.get("file"), "file")]


def _table(table: Mapping[str, Any], *keys: str) -> Mapping[str, Any]:
    for key in keys:
        table = table.get(key, {})
        if not isinstance(table, Mapping):
            raise ValueError(f"{key} has to be a table")
    return table


def _by_name(table: Mapping[str, Any]) -> dict[str, Any]:
    return {canonical_name(name): value for name, value in table.items()}


def _texts(value: object, key: str) -> list[str]:
    texts = [value] if isinstance(value, str) else value
    if not isinstance(texts, list) or not all(isinstance(text, str) for text in texts):
        raise ValueError(f"{key} has to be a list of strings")
    return texts
