"""Reads YAML documents as plain values, with the line of each field. Size and depth are limited.

Without quotes, true and false, null, decimal integers without leading zeros, and floats are read as
such. Everything else is text: dates, `yes`, `08`, `1:30`, `.inf`. The original text of each value
is kept for fields that take text. A duplicate key is an error. `<<` copies the fields of another
object, as in YAML 1.1; fields beside it take precedence.
"""

from __future__ import annotations

import dataclasses
import json
import re
from collections.abc import Sequence
from functools import lru_cache
from typing import Any

import yaml

from grampus.domain.scalars.lookalikes import INVISIBLE, lookalike
from grampus.domain.validation.notify import MAX_RULES
from grampus.domain.validation.size import TASKS_LIMIT
from grampus.errors import MAX_PROBLEMS, Problem
from grampus.sdk.loading.yaml.errors import explain_error, lines_of, quotes_for, unreadable
from grampus.sdk.loading.yaml.tree import Branch, Node, Scalar, build_trees, line_of
from grampus.system.yaml_limits import FAST_LOADER, FieldLimit, YamlTooLarge

#: Maximum length of the paths of all values of a document together. A path repeats the keys above
#: its value, so a long key counts for each value below it.
PATHS_LIMIT = 32 * 1024 * 1024
#: Maximum number of tasks in all documents of a file.
FILE_TASKS_LIMIT = 50_000
_FIELD_LIMITS = {
    "tasks": FieldLimit("tasks", TASKS_LIMIT, FILE_TASKS_LIMIT),
    "notify": FieldLimit("rules", MAX_RULES),
}
#: Maximum number of characters after a value that are searched for a comment or a colon.
_LOOKAHEAD = 200

_INT = re.compile(r"[-+]?(?:0|[1-9][0-9]*)\Z")
_FLOAT = re.compile(r"[-+]?(?:\.[0-9]+|[0-9]+(?:\.[0-9]*)?)(?:[eE][-+]?[0-9]+)?\Z")
_LEADING_ZERO = re.compile(r"[-+]?0[0-9]")
_PAIR = re.compile(r"\\u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2}")
_TAG = "tag:yaml.org,2002:"
#: The tags that change nothing.
_TEXT, _LIST, _OBJECT = ((None, "!", _TAG + kind) for kind in ("str", "seq", "map"))


class Document:
    """One YAML document, with its value, the locations of its fields and its problems."""

    def __init__(self, file: str, lines: Sequence[str] = ()) -> None:
        self.file = file
        self._lines = lines
        self.value: Any = None
        #: File and line of each field, by its path, except scalars in the line of their list.
        self.places: dict[str, tuple[str | None, int | None]] = {}
        #: The original text of each value that is not text, by the path of its field.
        self.written: dict[str, str] = {}
        self.problems: list[Problem] = []
        #: Fields within { } without a colon, such as the `2` of `{cron: 0 6 * * 1,2}`.
        self.bare: set[str] = set()
        #: True if the names of fields are unreadable, so that `value` is useless.
        self.broken = False
        #: Number of entries of all lists and objects.
        self.entries = 0
        self._paths = 0

    def read(self, node: Node, path: str = "") -> Any:
        """Returns the value of a node. `path` is that of its field."""
        line = line_of(node)
        self.places.setdefault(path, (self.file, line))
        self._count_paths(len(path), line)
        return self._value(node, path)

    def _value(self, node: Node, path: str) -> Any:
        if not isinstance(node, Branch):
            return self._scalar(node, path)
        return self._mapping(node, path) if node.is_object else self._sequence(node, path)

    def _count_paths(self, length: int, line: int) -> None:
        self._paths += length
        if self._paths > PATHS_LIMIT:
            text = "the document is too large: the names of its fields are too long"
            raise YamlTooLarge(Problem(text, line=line))

    def _sequence(self, node: Branch, path: str) -> list[Any]:
        if node.tag not in _LIST:
            self._tag(node.tag, path, node.line)
        self.entries += len(node.nodes)
        self._count_paths(len(node.nodes) * (len(path) + 3), node.line)
        values, (_, own_line) = [], self.places[path]
        for index, item in enumerate(node.nodes):
            field = f"{path}[{index}]"
            if isinstance(item, Branch):
                values.append(self.read(item, field))
                continue
            if item[2] != own_line:
                self.places.setdefault(field, (self.file, item[2]))
            values.append(self._scalar(item, field))
        return values

    def _mapping(self, node: Branch, path: str) -> dict[str, Any] | str:
        if meant := _template_text(node):
            self._wrong(quotes_for("with {{ }}", meant), path, node.line)
            return meant
        if node.tag not in _OBJECT:
            self._tag(node.tag, path, node.line)
        found: dict[str, Any] = {}
        lines: dict[str, int] = {}
        pairs = list(zip(node.nodes[::2], node.nodes[1::2], strict=True))
        self.entries += len(pairs)
        merges = [self._merged(value, path) for key, value in pairs if _is_merge(key)]
        for merged in reversed(merges):
            found |= merged
        place = self.places[path]
        for key_node, value_node in pairs:
            if isinstance(key_node, Branch):
                self._wrong("a key has to be text", path, key_node.line)
                continue
            if merges and _is_merge(key_node):
                continue
            key, style, line, _, _ = key_node
            if not style and key != key.strip(INVISIBLE):
                if not self.broken:
                    self._wrong(f"the name of the field {key!r} has {lookalike(key)}", path, line)
                self.broken = True
                continue
            field = f"{path}.{key}" if path else key
            if key in lines:
                self._wrong(f"`{key}` is given twice (first in line {lines[key]})", field, line)
                continue
            if node.is_flow and self._lacks_colon(value_node):
                self.bare.add(field)
            if line != place[1]:
                place = self.file, line
            self.places[field] = place
            lines[key] = line
            self._count_paths(len(field), line)
            found[key] = self._value(value_node, field)
        return found

    def _merged(self, node: Node, path: str) -> dict[str, Any]:
        """Returns the fields that `<<` copies. If several objects have a field, the first one
        counts."""
        found: dict[str, Any] = {}
        items = node.nodes if isinstance(node, Branch) and not node.is_object else [node]
        for item in reversed(items):
            if isinstance(item, Branch) and item.is_object:
                merged = self.read(item, path)
                found |= merged if isinstance(merged, dict) else {}
            else:
                text = "`<<` takes over the fields of another object: <<: *name"
                self._wrong(text, path, line_of(item))
        return found

    def _scalar(self, node: Scalar, path: str) -> Any:
        text, style, line, event, _ = node
        if event is not None and event.tag not in _TEXT:
            self._tag(event.tag, path, line)
            return text
        if style:
            return text
        if event is not None:
            self._check_surroundings(event, path)
        value = parse_scalar(text)
        if not isinstance(value, str):
            self.written[path] = text
        return value

    def _check_surroundings(self, event: Any, path: str) -> None:
        """Adds a problem if YAML has removed a part of a text without quotes: a `!` before it, or a
        comment after ` #`. The value itself does not show that."""
        start, end = event.start_mark, event.end_mark
        if self._after(start).startswith("! "):
            self._wrong(quotes_for("that begins with `!`"), path, start.line + 1)
        is_cut = path.endswith("shell") and event.value.count('"') % 2
        if is_cut and self._after(end).lstrip().startswith("#"):
            text = "` #` begins a comment, within quotes too: " + quotes_for("with it")
            self._wrong(text, path, end.line + 1)

    def _lacks_colon(self, value: Node) -> bool:
        key_end = None if isinstance(value, Branch) else value[4]
        return key_end is not None and self._after(key_end).lstrip().startswith((",", "}"))

    def _after(self, mark: yaml.Mark) -> str:
        """Returns the next characters of the line from `mark` on."""
        line = self._lines[mark.line] if mark.line < len(self._lines) else ""
        return line[mark.column : mark.column + _LOOKAHEAD]

    def _tag(self, tag: str | None, path: str, line: int) -> None:
        text = "tags are not part of these files; write the value itself, in quotes if it begins "
        text += "with `!`"
        self._wrong(text, path, line, tag)

    def _wrong(self, text: str, field: str, line: int, found: str | None = None) -> None:
        if len(self.problems) < MAX_PROBLEMS:
            self.problems.append(Problem(text, self.file, line, field or None, found))


def _is_merge(key: Node) -> bool:
    return not isinstance(key, Branch) and key[0] == "<<" and not key[1]


def _template_text(node: Branch) -> str | None:
    """Returns the text of a template without quotes, such as `{{ name }}`, or None for other
    objects. YAML reads it as an object whose key is an object."""
    if not node.is_flow or len(node.nodes) != 2:
        return None
    key, value = node.nodes
    if not isinstance(key, Branch) or not key.is_object or not key.is_flow:
        return None
    if value.nodes if isinstance(value, Branch) else value[0]:
        return None
    names = ["…" if isinstance(name, Branch) else name[0] for name in key.nodes[::2]]
    return f"{{{{ {', '.join(names)} }}}}"


@lru_cache(maxsize=1024)
def parse_scalar(text: str) -> Any:
    """Returns the value of a scalar without quotes."""
    if text in ("", "~", "null", "Null", "NULL"):
        return None
    if text in ("true", "True", "TRUE"):
        return True
    if text in ("false", "False", "FALSE"):
        return False
    if _INT.match(text) and len(text) < 40:
        return int(text)
    if _FLOAT.match(text) and not _LEADING_ZERO.match(text) and len(text) < 400:
        value = float(text)
        return value if abs(value) < float("inf") else text
    return text


def read_documents(
    text: str, file: str, kind: type[Document] = Document
) -> tuple[list[Document], list[Problem]]:
    """Returns the documents of a file that are not empty, and the problem that ends the parsing, if
    there is one."""
    if text.lstrip().startswith("{"):  # JSON may write one character as a pair of surrogates.
        text = _PAIR.sub(lambda pair: json.loads(f'"{pair[0]}"'), text)
    documents = []
    try:
        trees, problems = _parse(text, file)
        lines = lines_of(text)
        for tree in trees:
            document = kind(file, lines)
            document.value = document.read(tree)
            if document.value is not None or document.problems:
                documents.append(document)
    except YamlTooLarge as error:
        return [], [dataclasses.replace(error.problem, file=file)]
    return documents, problems


def _parse(text: str, file: str) -> tuple[list[Node], list[Problem]]:
    """Returns the trees of the documents up to the first error, and that error. Raises
    YamlTooLarge."""
    trees = []
    try:
        for tree in build_trees(text, _FIELD_LIMITS):
            trees.append(tree)  # noqa: PERF402
    except YamlTooLarge:
        raise
    except yaml.MarkedYAMLError as error:
        return trees, [explain_error(text, file, error, FAST_LOADER)]
    except yaml.YAMLError as error:
        return trees, [unreadable(text, file, error)]
    return trees, []
