"""Decides what the unquoted words in a params file mean.

These files often come from PyYAML, Hydra or `json`, which know more booleans and numbers than
workflow files do. Rule: a declared type decides. Without one, `no` may be false or a country, so
it is refused.
"""

from __future__ import annotations

import json
import math
import re
from collections.abc import Callable
from contextlib import suppress
from typing import Any, NamedTuple

import yaml

from grampus.domain.param_schema import Declared, normalize_value
from grampus.domain.params import parse_text
from grampus.domain.workflow import Schema
from grampus.sdk.loading.yaml.nodes import Document, parse_scalar
from grampus.sdk.loading.yaml.tree import Branch, Scalar

_TAG = "tag:yaml.org,2002:"
_OTHER_TAGS = {_TAG + kind for kind in ("bool", "int", "float", "null")}
_PYYAML: Any = yaml.SafeLoader("")
#: DVC reads these as numbers, although PyYAML doesn't.
_OCTAL = re.compile(r"[-+]?0o[0-7][0-7_]*")
_DECIMAL = re.compile(r"[-+]?[0-9][0-9_]*")
_FLOAT = re.compile(r"[-+]?[0-9][0-9_]*(\.[0-9_]*)?[eE][-+]?[0-9]+")
_UNTYPED = Schema("json")
#: Above this, a float may have been rounded.
_MAX_EXACT = 2**53
#: Longer words are no numbers that a param could hold.
_MAX_WORD = 400


class Word(NamedTuple):
    """A value without quotes."""

    text: str
    line: int
    in_json: bool = False

    def elsewhere(self) -> Any:
        """Returns the number, boolean or None that other tools read, or else the text."""
        if len(self.text) > _MAX_WORD:
            return self.text
        if self.in_json:
            with suppress(ValueError):
                return json.loads(self.text)
        tag = _PYYAML.resolve(yaml.ScalarNode, self.text, (True, False))
        if tag in _OTHER_TAGS:
            with suppress(ValueError, OverflowError):
                return _PYYAML.yaml_constructors[tag](_PYYAML, yaml.ScalarNode(tag, self.text))
        digits = self.text.replace("_", "")
        if _OCTAL.fullmatch(self.text):
            return int(digits, 8)
        if _DECIMAL.fullmatch(self.text):
            return int(digits)
        return float(digits) if _FLOAT.fullmatch(self.text) else self.text


class _Key(str):
    """A key without quotes."""

    line: int


class WordDocument(Document):
    """A document that leaves its unquoted values and keys to `resolve_words`."""

    _is_json = False

    def _scalar(self, node: Scalar, path: str) -> Any:
        super()._scalar(node, path)  # It records the problems.
        text, _, line, _, _ = node
        if _is_quoted(node):
            return text
        return Word(text, line, self._is_json) if path else parse_scalar(text)

    def _mapping(self, node: Branch, path: str) -> dict[str, Any] | str:
        if not path:
            self._is_json = node.is_flow
        found = super()._mapping(node, path)
        if isinstance(found, str) or not path:
            return found
        unquoted: dict[str, _Key] = {}
        for key in node.nodes[::2]:
            if not isinstance(key, Branch) and not _is_quoted(key):
                unquoted[key[0]] = _Key(key[0])
                unquoted[key[0]].line = key[2]
        return {unquoted.get(key, key): value for key, value in found.items()}


def _is_quoted(node: Scalar) -> bool:
    _, style, _, event, _ = node
    return bool(style) or (event is not None and event.tag == f"{_TAG}str")


def resolve_words(declared: Declared, value: Any, refuse: Callable[[str, int], None]) -> Any:
    """Returns a plain value, which may violate its type. `refuse` gets a text and its line."""
    if isinstance(value, Word):
        found = _resolve_word(declared, value)
        if text := _difference(declared, value, found):
            refuse(text, value.line)
        return found
    if isinstance(value, list):
        declared = _option_for("list", declared)
        return [resolve_words(_part(declared, at), each, refuse) for at, each in enumerate(value)]
    if isinstance(value, dict):
        declared = _option_for("dict", declared)
        for key in () if declared.fields else value:
            if isinstance(key, _Key) and not isinstance(Word(key, key.line).elsewhere(), str):
                refuse(
                    f'the key `{key}` would be the string "{key}", because params are JSON.'
                    " Put it in quotes, and convert it in the task if it needs another type",
                    key.line,
                )
        return {
            str(key): resolve_words(_part(declared, key), each, refuse)
            for key, each in value.items()
        }
    return _as_whole(declared, value)


def _option_for(kind: str, declared: Declared) -> Declared:
    options = [each for each in declared.any_of if each.type in (kind, "json")]
    return options[0] if len(options) == 1 else declared


def _part(declared: Declared, key: str | int) -> Declared:
    """Returns the declaration of a field or element."""
    if declared.fields:
        return next((field for field in declared.fields if field.name == key), _UNTYPED)
    if isinstance(declared.items, tuple):
        is_known = isinstance(key, int) and key < len(declared.items)
        return declared.items[int(key)] if is_known else _UNTYPED
    return declared.items or _UNTYPED


def _resolve_word(declared: Declared, word: Word) -> Any:
    own = _as_whole(declared, parse_scalar(word.text))
    if own is not None and declared.type in ("str", "decimal") and not declared.any_of:
        return word.text  # `1.10` must not become "1.1".
    if not isinstance(own, str) or _fits(declared, own):
        return own
    with suppress(ValueError):
        return parse_text(declared, own)
    other = _as_whole(declared, word.elsewhere())
    # For a duration, `1:30` could be minutes or hours.
    return other if _fits(declared, other) and declared.type != "duration" else own


def _as_whole(declared: Declared, value: Any) -> Any:
    """Turns 1200.0 into an int where only that is allowed."""
    is_whole = isinstance(value, float) and value.is_integer() and abs(value) < _MAX_EXACT
    if is_whole and not _fits(declared, value) and _fits(declared, int(value)):
        return int(value)
    return value


def _fits(declared: Declared, value: Any) -> bool:
    try:
        normalize_value(declared, value)
    except ValueError:
        return False
    return True


def _difference(declared: Declared, word: Word, found: Any) -> str:
    """Returns a refusal if the word may stand for something other than `found`."""
    other = word.elsewhere()
    if isinstance(other, str) or other == found or not _fits(declared, found):
        return ""
    kinds = {each.type for each in declared.any_of or (declared,)}
    if declared.choices or kinds.isdisjoint(("json", "bool", "int", "float")):
        return ""
    ours, theirs = json.dumps(found), json.dumps(other)
    text = f"`{word.text}` would be passed as {'the string ' * isinstance(found, str)}{ours}"
    if isinstance(other, float) and not math.isfinite(other):
        return (
            f'{text}, because params only hold finite numbers. Write "{other}" in quotes, and'
            " call float() on it in the task"
        )
    return f"{text}, but other tools read it as {theirs}. Write either {theirs} or {ours}"
