"""What a user has asked to rerun."""

from __future__ import annotations

from typing import NamedTuple

#: The most characters in the text of a selection.
MAX_SELECTION = 8_000
UNFINISHED, _KEEP, _CHECKPOINTS = _FLAGS = "+unfinished", "+keep", "+checkpoints"


class Selection(NamedTuple):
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

    def inside(self, label: str) -> Selection | None:
        """Returns the selection for the sub-run of a task or element, or None if it starts over."""
        heads = label, label.partition(".")[0]
        if any(name in heads for name in self.names):
            return None
        paths = (name.partition("/") for name in self.names)
        return Selection(tuple(p[2] for p in paths if p[0] in heads), True, self.keeps_results)
