"""Finds params of a notebook whose names are probably wrong. Does not need nbclient.

The cell tagged `parameters` has the defaults, but a notebook may also use a param without one. So a
param is certainly without effect only if no cell of code contains its name.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Sequence

import msgspec
from msgspec import Struct, field

from grampus.domain.scalars.suggestions import did_you_mean, few_suggestions

DEFAULTS, INJECTED = "parameters", "injected-parameters"
_WORD = re.compile(r"\w+")
_ASSIGNED = re.compile(r"^(\w+)\s*(?::[^=\n]*)?(?:<-|=(?!=))", re.M)
#: Code that may read variables whose names it does not contain.
_COMPUTED_NAMES = re.compile(
    r"\b(?:globals|locals|vars|dir|exec|eval|get_ipython)\s*\(|\b__main__\b"
    r"|%(?:run|rerun|recall|macro|store)\b"
)


class NoteParams(Struct, frozen=True):
    """The cells of a notebook, as far as its params depend on them."""

    #: Text of the cells tagged `parameters`; None if there is none.
    defaults: str | None
    #: Texts of all cells of code.
    code: Sequence[str]
    is_python: bool

    @property
    def names(self) -> list[str]:
        """The params that have a default."""
        return assigned_names(self.defaults or "")

    def without_effect(self, names: Iterable[str]) -> list[str]:
        """Returns those of `names` that certainly have no effect."""
        if self.defaults is None or not self.is_python:
            return []
        if any(map(_COMPUTED_NAMES.search, self.code)):
            return []
        known = {word for text in (self.defaults, *self.code) for word in _WORD.findall(text)}
        return [name for name in names if name not in known]


def assigned_names(source: str) -> list[str]:
    """Returns the variables that are assigned at the start of a line."""
    return list(dict.fromkeys(_ASSIGNED.findall(source)))


@few_suggestions()
def find_misspelled(note: NoteParams, names: Collection[str]) -> Iterator[str]:
    """Yields a text for each unused param that resembles a default which no param replaces."""
    free = [name for name in note.names if name not in names]
    for name in note.without_effect(names):
        if hint := did_you_mean(name, free):
            yield f"no cell uses the param `{name}`{hint}"


def may_keep_params(source: str) -> bool:
    """Returns True for code that may ask whether a param is set, before it assigns a default."""
    return _COMPUTED_NAMES.search(source) is not None


class _Cell(Struct):
    cell_type: str
    source: str | list[str]
    metadata: dict[str, object] = field(default_factory=dict)


class _Notebook(Struct):
    cells: list[_Cell]
    metadata: dict[str, object] = field(default_factory=dict)


def read_params(content: bytes) -> NoteParams | None:
    """Returns None if this is not a notebook of format 4."""
    try:
        found = msgspec.json.decode(content, type=_Notebook)
    except (msgspec.DecodeError, RecursionError):
        return None
    code = [each for each in found.cells if each.cell_type == "code"]
    code = [each for each in code if not _has_tag(each, INJECTED)]
    tagged = [_text(each) for each in found.cells if _has_tag(each, DEFAULTS)]
    defaults = "\n".join(tagged) if tagged else None
    return NoteParams(defaults, list(map(_text, code)), _language(found) == "python")


def _text(cell: _Cell) -> str:
    return cell.source if isinstance(cell.source, str) else "".join(cell.source)


def _has_tag(cell: _Cell, tag: str) -> bool:
    tags = cell.metadata.get("tags")
    return isinstance(tags, list) and tag in tags


def _language(notebook: _Notebook) -> str:
    """Returns the language, found as `execution` finds it."""
    for key, name in (("kernelspec", "language"), ("language_info", "name")):
        said = notebook.metadata.get(key)
        if isinstance(said, dict) and said.get(name):
            return str(said[name]).lower()
    return "python"
