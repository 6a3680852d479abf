"""Finds the relative paths in a Spark Connect request, and what it does to the catalog. No I/O."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any

Resolve = Callable[[str], str]

#: Formats whose path names files. For others, such as Iceberg, it can be the name of a table.
_FILE_FORMATS = frozenset(
    "avro binaryfile csv delta excel hudi image json libsvm orc parquet text xml".split()
)
_ABSOLUTE = re.compile(r"/|[A-Za-z][\w+.-]*:/|\$\{")
_TOKEN = re.compile(
    r"""(--[^\n]*|/\*.*?\*/)|r'[^']*'|'(?:\\.|[^'\\])*'|"(?:\\.|[^"\\])*"|`(?:``|[^`])*`|\w+|\S""",
    re.S,
)
_BEFORE_TABLE = (
    "from",
    "join",
    "table",
    "into",
    "overwrite",
    "update",
    "using",
    "describe",
    "desc",
)
_CREATES = re.compile(
    r"(?:^|; |\b(?:begin|then|else|do) )(?:create (?:or replace )?|replace )(?:external )?"
    r"(table|view|database|schema|namespace) (?:if not exists )?(\S+(?: \. \S+)*)"
)
_DEFINITIONS = ("create", "replace", "alter", "drop", "comment", "begin", "execute")


@dataclass
class Effects:
    #: The kind and name of each object that it adds to a catalog, or writes to.
    creates: list[tuple[str, str]] = field(default_factory=list)
    changes_catalog: bool = False
    #: True if it changes a setting of the session, such as the current database.
    changes_settings: bool = False


def examine(plan: Any, resolve: Resolve) -> Effects:
    """Replaces each relative path in the protobuf message `plan` with `resolve(path)`."""
    effects = Effects()

    def absolute(path: str) -> str:
        return resolve(path) if path and not _ABSOLUTE.match(path) else path

    for message, fields in _messages(plan):
        kind = message.DESCRIPTOR.name
        if kind == "SQL":
            message.query = _examine_sql(message.query, absolute, effects)
            continue
        _resolve_fields(message, fields, absolute)
        if kind.startswith(("SaveTable", "Write", "Create")) and "table_name" in fields:
            effects.creates.append(("table", fields["table_name"]))
        elif kind == "CreateDatabase":
            effects.creates.append(("database", fields.get("db_name", "")))
        effects.changes_catalog |= kind in ("DropTable", "DropView", "DropDatabase")
        effects.changes_settings |= kind.startswith("SetCurrent")
    effects.changes_catalog |= bool(effects.creates)
    return effects


def _messages(plan: Any) -> Iterator[tuple[Any, dict[str, Any]]]:
    """Yields each message with its fields. Expressions are most of a plan, and have no paths."""
    waiting = [plan]
    while waiting:
        message = waiting.pop()
        fields = message.ListFields()
        yield message, {about.name: value for about, value in fields}
        for about, value in fields:
            kind = about.message_type
            if kind is not None and kind.name != "Expression" and not hasattr(value, "items"):
                waiting += [value] if hasattr(value, "ListFields") else value


def _resolve_fields(message: Any, fields: dict[str, Any], absolute: Resolve) -> None:
    source = fields.get("format") or fields.get("source") or fields.get("provider") or "parquet"
    has_files = str(source).lower().rpartition(".")[2] in _FILE_FORMATS
    if has_files and "path" in fields:
        message.path = absolute(message.path)
    if has_files and "paths" in fields:
        message.paths[:] = [absolute(path) for path in message.paths]
    names = ("checkpointlocation", "path", "basepath") if has_files else ("checkpointlocation",)
    if hasattr(options := fields.get("options", ()), "items"):
        for name in [name for name in options if name.lower() in names]:
            message.options[name] = absolute(message.options[name])


def _examine_sql(query: str, absolute: Resolve, effects: Effects) -> str:
    tokens = [token for token in _TOKEN.finditer(query) if not token[1]]
    words = [token[0].lower() for token in tokens]
    if not words:
        return query
    code = " ".join("''" if word[-1] in "'\"" else word for word in words)
    effects.creates += [(kind, name.replace(" ", "")) for kind, name in _CREATES.findall(code)]
    effects.changes_catalog |= words[0] in _DEFINITIONS
    is_variable = code.startswith(("set var ", "set variable "))
    effects.changes_settings |= words[0] in ("set", "reset", "use") and not is_variable
    for index in reversed(list(_path_positions(words))):
        token = tokens[index]
        quote, path = token[0][0], token[0][1:-1]
        folder = absolute(path).removesuffix(path)
        if quote == "`":
            folder = folder.replace("`", "``")
        else:
            folder = folder.replace("\\", "\\\\").replace(quote, f"\\{quote}")
        query = query[: token.start() + 1] + folder + query[token.start() + 1 :]
    return query


def _path_positions(words: list[str]) -> Iterator[int]:
    """Yields the positions of the tokens that are quoted paths."""
    third = second = last = ""
    in_options, has_files = False, True
    in_from = [False]  # One for each open parenthesis.
    for index, word in enumerate(words):
        if word == "(":
            in_from.append(False)
        elif word == ")" and len(in_from) > 1:
            in_from.pop()
        elif word in ("from", "select", "by"):
            in_from[-1] = word == "from"
        if last == "using":
            has_files = word in _FILE_FORMATS
        in_options = (last, word) == ("options", "(") or (in_options and word != ")")
        if word[0] == "`":
            is_table = third in _BEFORE_TABLE or (third == "," and in_from[-1])
            if is_table and second in _FILE_FORMATS and last == ".":
                yield index
        elif word[0] in "'\"":
            key = (second if last == "=" else last).strip("'\"`")
            is_option = in_options and has_files and key == "path"
            if is_option or last in ("location", "directory", "inpath"):
                yield index
        third, second, last = second, last, word
