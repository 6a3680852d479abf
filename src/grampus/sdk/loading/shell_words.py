"""Splits shell commands into words that may name files. There is no I/O here.

Words are returned as they are between spaces and operators, and also as the shell reads their
quotes and backslashes. Words that the shell computes (`$folder/x.sh`, `*.csv`) are unknown before
it runs.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping
from typing import Any

_SIGNS = re.compile(r"[\s'\"`;|&()<>=]+")
_WORD = re.compile(r"""(?:\\.|'[^']*'|"(?:\\.|[^"\\])*"|[^\s'"\\`;|&()<>])+""", re.DOTALL)
_TOKEN = re.compile(rf"#[^\n]*|{_WORD.pattern}|[;|&()`\n]", re.DOTALL)
#: What may precede the name of a command.
_KEYWORDS = frozenset("if then else elif do while until { ! command builtin".split())
_QUOTED = re.compile(r"""'([^']*)'|"((?:\\.|[^"\\])*)"|\\(.)""", re.DOTALL)
_ESCAPED = re.compile(r'\\(["\\$`])')
_PARAM = re.compile(r"\{\{-?\s*params\.(\w+)\s*(?:\|[^{}]*)?-?\}\}")
#: Marks a param within a word, while the command is being split.
_PLACE = re.compile("\ue000(\\w+)\ue001")
#: Maximum depth of quoted commands that are read, as in `sh -c "sh -c '...'"`.
_DEPTH_LIMIT = 3


def plain_words(command: str) -> list[str]:
    """Returns the parts between spaces, quotes and operators, in their order."""
    return _SIGNS.split(command)


def parts_by_folder(
    command: str, start: str | None = ".", depth: int = 0
) -> Iterator[tuple[str, str]]:
    """Yields the parts of a command, each with the folder that `cd` has led to by then. It leaves
    out those whose folder only the shell knows."""
    folder, outer, words = start, list[str | None](), list[str]()
    for token in [*_TOKEN.findall(command.replace("\\\n", "")), ";"]:
        if token.startswith("#") or (not words and token in _KEYWORDS):
            continue
        if token not in ";|&()`\n":
            words.append(token)
            continue
        plain = [_QUOTED.sub(_inside, word) for word in words]
        for index, word in enumerate(plain):
            if index and re.fullmatch(r"-\w*c", plain[index - 1]) and depth < _DEPTH_LIMIT:
                words[index] = ""  # As in `sh -c "..."`, it is a command of its own.
                yield from parts_by_folder(word, folder, depth + 1)
        if words and folder is not None:
            yield " ".join(words), folder
        if plain and plain[0] in ("cd", "pushd", "popd"):
            folder = _entered(folder, plain[1:])
        if token == "(":
            outer.append(folder)
        elif token == ")" and outer:
            folder = outer.pop()
        words = []


def _entered(folder: str | None, arguments: list[str]) -> str | None:
    """Returns where `cd` leads from `folder`, or None if that isn't a known, relative path."""
    if folder is None or not arguments or re.search(r"^[-/~]|[$*?{]", arguments[0]):
        return None
    return posixpath.normpath(f"{folder}/{arguments[0]}")


def expanded_words(command: str, defaults: Mapping[str, Any]) -> Iterator[str]:
    """Yields words with quotes or params as the shell will read them. `defaults` has the values of
    the params."""
    places = _PARAM.sub("\ue000\\1\ue001", command)
    for word in _unquoted(places, 0):
        yield _filled(word, defaults)
        if "=" in word:
            yield _filled(word.partition("=")[2], defaults)


def _unquoted(command: str, depth: int) -> Iterator[str]:
    for found in _WORD.finditer(command):
        word = _QUOTED.sub(_inside, found[0])
        if word != found[0] or "\ue000" in word:
            yield word
        if word != found[0] and re.search(r"\s", word) and depth < _DEPTH_LIMIT:
            yield from _unquoted(word, depth + 1)


def _inside(found: re.Match[str]) -> str:
    single, double, escaped = found.groups()
    if double is not None:
        return _ESCAPED.sub(r"\1", double)
    return single if single is not None else escaped


def fill_params(text: str, defaults: Mapping[str, Any]) -> str:
    """Returns `text` with the defaults of its params. Params without a default stay as they are."""
    return _filled(_PARAM.sub("\ue000\\1\ue001", text), defaults)


def _filled(text: str, defaults: Mapping[str, Any]) -> str:
    return _PLACE.sub(lambda found: str(defaults.get(found[1], found[0])), text)
