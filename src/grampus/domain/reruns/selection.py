"""What a user has asked to rerun."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property

#: The most characters in the text of a selection.
MAX_SELECTION = 8_000
UNFINISHED, _KEEP, _CHECKPOINTS = _FLAGS = "+unfinished", "+keep", "+checkpoints"


@dataclass(frozen=True)
class Selection:
    #: Tasks, elements or calls such as `fit.3`, and paths into sub-workflows such as `etl/load`.
    names: tuple[str, ...] = ()
    #: Also whatever didn't succeed, even upstream of `names`.
    unfinished: bool = False
    #: Reuse results although the params that they depend on have changed.
    keeps_results: bool = False
    #: The tasks in `names` continue from their checkpoints too, instead of starting over.
    keeps_checkpoints: bool = False

    @classmethod
    def parse(cls, text: str) -> Selection:
        """Reads the result of `text`. A task's name alone is a selection too."""
        words = dict.fromkeys(filter(None, map(str.strip, text.split(","))))
        names = tuple(word for word in words if word not in _FLAGS)
        return cls(names, UNFINISHED in words, _KEEP in words, _CHECKPOINTS in words)

    def text(self) -> str:
        flags = {
            UNFINISHED: self.unfinished,
            _KEEP: self.keeps_results,
            _CHECKPOINTS: self.keeps_checkpoints,
        }
        return ",".join([*self.names, *(word for word, is_set in flags.items() if is_set)])

    def heads(self) -> list[str]:
        """Returns the selected tasks, elements and calls of the run itself."""
        return list(dict.fromkeys(name.partition("/")[0] for name in self.names))

    def has(self, name: str) -> bool:
        """Returns True if exactly this name is selected."""
        return name in self._name_set

    def has_all_of(self, label: str) -> bool:
        """Returns True if a task or element is selected as a whole, by itself or with its task."""
        return self.has(label) or self.has(label.partition(".")[0])

    def inside(self, label: str) -> Selection | None:
        """Returns the selection for the sub-run of a task or element, or None if it starts over."""
        if self.has_all_of(label):
            return None
        heads = {label, label.partition(".")[0]}
        paths = sorted(path for head in heads for path in self._paths.get(head, ()))
        return Selection(tuple(rest for _, rest in paths), True, self.keeps_results)

    @cached_property
    def _name_set(self) -> frozenset[str]:
        return frozenset(self.names)

    @cached_property
    def _paths(self) -> dict[str, list[tuple[int, str]]]:
        """For each head: the positions of its names, each with what follows the slash."""
        found: dict[str, list[tuple[int, str]]] = {}
        for position, name in enumerate(self.names):
            head, _, rest = name.partition("/")
            found.setdefault(head, []).append((position, rest))
        return found
