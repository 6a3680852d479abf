"""Finds Airflow's settings in Compose files, Dockerfiles, env files and the like."""

from __future__ import annotations

import os
import re
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import yaml

from grampus.domain.airflow.own_sections import variable_of
from grampus.errors import InvalidInput
from grampus.sdk.checkout.file_rule import SKIPPED, FileRule, is_environment
from grampus.sdk.checkout.git import find_repository
from grampus.sdk.loading.dag_files import has_airflow_file, head_of
from grampus.system.text_files import decode_text, display_path

_COMPOSE_FILE = re.compile(r".*compose.*\.ya?ml")
_OTHER_FILE = re.compile(
    r"(.*[._-])?(dockerfile|containerfile|entrypoint|env|envrc)([._-].*)?"
    r"|.*(values|override).*\.ya?ml|startup.*\.sh"  # Helm and MWAA
)
_CODE_AND_PROSE = (".py", ".md", ".rst")
_MAX_DEPTH = 4
_COMMENT = re.compile(r"(^|\s)#.*")
#: Kubernetes has the name and the value on separate lines.
_NAME_AND_VALUE = re.compile(r"(name: *\S+).*\n *value:(.*)")
#: `NAME=value`, `NAME: value`, `ENV NAME value`, or a bare name, which Compose passes through.
_SETTING = re.compile(
    r"""(?<![\w$])(?<!\$\{)(AIRFLOW__\w+__\w+)["']?\s*[:=]?\s*"""
    r"""(?:"([^"]*)"|'([^']*)'|([^\s"',}\]]*))"""
)


class Setting(NamedTuple):
    variable: str
    #: As it is written, so it may be a secret, or refer to another variable.
    value: str
    file: str
    line: int


def find_settings(rule: FileRule) -> list[Setting]:
    found = []
    for path in dict.fromkeys(_container_files(rule)):
        at = display_path(str(path))
        text = _NAME_AND_VALUE.sub(r"\1:\2\n", "\n".join(_text_of(path).splitlines()))
        for number, line in enumerate(text.splitlines(), 1):
            for variable, *values in _SETTING.findall(_COMMENT.sub("", line)):
                found.append(Setting(variable, "".join(values), at, number))
        if path.suffix in (".yaml", ".yml"):
            found += _nested_settings(path, at)
    return found


def names_in_env_file(path: Path) -> set[str]:
    """Leaves out Airflow's settings, which `find_settings` reports, and those of its image."""
    names = re.findall(r"(?m)^\s*(?:export )?(\w+)\s*[=:]", _text_of(path))
    return {name for name in names if not re.match(r"_|AIRFLOW_(_|UID|GID|PROJ|IMAGE)", name)}


def _nested_settings(path: Path, at: str) -> Iterator[Setting]:
    """Airflow's Helm chart has the sections of airflow.cfg below `config`. As a dependency of
    another chart, its values lie below its name."""
    with suppress(yaml.YAMLError, RecursionError):
        for top in yaml.compose_all(_text_of(path), yaml.SafeLoader):
            charts = [top, *(node for name, node in _entries(top) if "airflow" in name)]
            configs = [node for each in charts for name, node in _entries(each) if name == "config"]
            for section, options in (entry for each in configs for entry in _entries(each)):
                for option, node in _entries(options):
                    if isinstance(node, yaml.ScalarNode) and not node.tag.endswith(":null"):
                        line = node.start_mark.line + 1
                        yield Setting(variable_of(section, option), node.value, at, line)


def _entries(node: yaml.Node) -> list[tuple[str, yaml.Node]]:
    if not isinstance(node, yaml.MappingNode):
        return []
    yaml.SafeLoader("").flatten_mapping(node)
    return [(str(key.value), value) for key, value in node.value]


def _container_files(rule: FileRule) -> Iterator[Path]:
    """Includes ignored and excluded files, because workers rarely need any of these."""
    folders = deque([(rule.root, 0), *((each, _MAX_DEPTH) for each in _folders_above(rule.root))])
    while folders:
        folder, depth = folders.popleft()
        _, subfolders, names = next(os.walk(folder), ("", [], []))
        for name in sorted(names):
            if _COMPOSE_FILE.fullmatch(name.lower()):
                yield folder / name
                yield from _env_files_of(folder / name)
            elif _OTHER_FILE.fullmatch(name.lower()) and not name.endswith(_CODE_AND_PROSE):
                yield folder / name
        if depth < _MAX_DEPTH:
            paths = [folder / name for name in sorted(subfolders)]
            folders.extend((path, depth + 1) for path in paths if _is_searched(path, rule))


def _folders_above(root: Path) -> Iterator[Path]:
    """Many repositories have their Compose file at the top, and their DAGs in airflow/."""
    top = find_repository(root) or root
    for folder in root.parents:
        if not folder.is_relative_to(top) or has_airflow_file(folder):
            return
        yield folder


def _is_searched(folder: Path, rule: FileRule) -> bool:
    if folder.name in (".git", *SKIPPED) or os.path.islink(folder):
        return False
    return not (rule.is_ignored(folder) or is_environment(folder) or has_airflow_file(folder))


def _env_files_of(compose_file: Path) -> Iterator[Path]:
    """Looks at YAML's nodes instead of its values, because Compose has tags of its own."""
    todo: list[tuple[yaml.Node | None, bool]] = []
    with suppress(yaml.YAMLError):
        todo.append((yaml.compose(_text_of(compose_file), yaml.SafeLoader), False))
    seen = set()
    while todo:
        if (entry := todo.pop()) in seen:
            continue
        seen.add(entry)
        node, names_files = entry
        if isinstance(node, yaml.MappingNode):
            wanted = "path" if names_files else "env_file"
            todo += [(value, key.value == wanted) for key, value in node.value]
        elif isinstance(node, yaml.SequenceNode):
            todo += [(item, names_files) for item in node.value]
        elif node is not None and names_files:
            yield Path(os.path.normpath(compose_file.parent / node.value))


def _text_of(path: Path) -> str:
    data = head_of(path)
    try:
        return decode_text(data, str(path))
    except InvalidInput:
        return data.decode(errors="replace")
