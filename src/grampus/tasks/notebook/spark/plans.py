"""Finds the relative paths in a Spark Connect request, and what it does to the catalog. No I/O."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any, Protocol

Resolve = Callable[[str], str]
#: Takes a path, and its data source. That is "" for a path that always names files.
_Absolute = Callable[[str, str], str]


class Sources(Protocol):
    """Knows the data sources that aren't in `_FILE_FORMATS`."""

    def is_file_format(self, source: str) -> bool: ...

    def is_database(self, name: str) -> bool: ...

    def is_path(self, source: str, text: str) -> bool:
        """Returns False if `text` is for the source to interpret, such as the name of a table."""


#: Formats that are known to name files. Don't add to them: `Sources` decides for all others.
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


def examine(plan: Any, resolve: Resolve, sources: Sources) -> Effects:
    """Replaces each relative path in the protobuf message `plan` with `resolve(path)`."""
    effects = Effects()

    def absolute(path: str, source: str) -> str:
        if not path or _ABSOLUTE.match(path):
            return path
        is_known = not source or source.lower().rpartition(".")[2] in _FILE_FORMATS
        return resolve(path) if is_known or sources.is_path(source, path) else path

    for message, fields in _messages(plan):
        kind = message.DESCRIPTOR.name
        if kind == "SQL":
            message.query = _examine_sql(message.query, absolute, sources, effects)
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


def _resolve_fields(message: Any, fields: dict[str, Any], absolute: _Absolute) -> None:
    source = fields.get("format") or fields.get("source") or fields.get("provider") or ""
    if "path" in fields:
        message.path = absolute(message.path, source)
    if "paths" in fields:
        message.paths[:] = [absolute(path, source) for path in message.paths]
    if hasattr(options := fields.get("options", ()), "items"):
        for name in list(options):
            if name.lower() in ("path", "basepath"):
                message.options[name] = absolute(message.options[name], source)
            elif name.lower() == "checkpointlocation":
                message.options[name] = absolute(message.options[name], "")


def _examine_sql(query: str, absolute: _Absolute, sources: Sources, effects: Effects) -> str:
    tokens = [token for token in _TOKEN.finditer(query) if not token[1]]
    words = [token[0].lower() for token in tokens]
    if not words:
        return query
    code = " ".join("''" if word[-1] in "'\"" else word for word in words)
    effects.creates += [(kind, name.replace(" ", "")) for kind, name in _CREATES.findall(code)]
    effects.changes_catalog |= words[0] in _DEFINITIONS
    is_variable = code.startswith(("set var ", "set variable "))
    effects.changes_settings |= words[0] in ("set", "reset", "use") and not is_variable
    for index, source in reversed(list(_path_positions([each[0] for each in tokens], sources))):
        token = tokens[index]
        quote, path = token[0][0], token[0][1:-1]
        folder = absolute(path, source).removesuffix(path)
        if quote == "`":
            folder = folder.replace("`", "``")
        else:
            folder = folder.replace("\\", "\\\\").replace(quote, f"\\{quote}")
        query = query[: token.start() + 1] + folder + query[token.start() + 1 :]
    return query


def _path_positions(tokens: list[str], sources: Sources) -> Iterator[tuple[int, str]]:
    """Yields the positions of the tokens that are quoted paths, each with its data source."""
    third = second = last = source = ""
    in_options = False
    in_from = [False]  # One for each open parenthesis.
    for index, word in enumerate(map(str.lower, tokens)):
        if word == "(":
            in_from.append(False)
        elif word == ")" and len(in_from) > 1:
            in_from.pop()
        elif word in ("from", "select", "by"):
            in_from[-1] = word == "from"
        if last == "using":
            source = _dotted_name(tokens, index)
        in_options = (last, word) == ("options", "(") or (in_options and word != ")")
        if word[0] == "`":
            is_table = third in _BEFORE_TABLE or (third == "," and in_from[-1])
            has_two_parts = last == "." and tokens[index + 1 : index + 2] != ["."]
            if is_table and has_two_parts and not _ABSOLUTE.match(word[1:]):
                name = tokens[index - 2].strip("`")
                is_known = second in _FILE_FORMATS or word.startswith(("`./", "`../"))
                if is_known or (sources.is_file_format(name) and not sources.is_database(name)):
                    yield index, ""
        elif word[0] in "'\"":
            key = (second if last == "=" else last).strip("'\"`")
            if in_options and key == "path":
                yield index, source
            elif last in ("location", "directory", "inpath"):
                yield index, ""
        third, second, last = second, last, word


def _dotted_name(tokens: list[str], start: int) -> str:
    end = start + 1
    while tokens[end : end + 1] == ["."]:
        end += 2
    return "".join(tokens[start:end]).replace("`", "")
