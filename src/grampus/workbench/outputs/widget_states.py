"""Follows the state of ipywidgets, such as tqdm's progress bars. It does no I/O.

A new page asks the kernel for that state, but a busy kernel only responds after its cell.
"""

from __future__ import annotations

import json
from typing import Any

#: The characters that are kept for all widgets. Beyond that, pages wait for the kernel.
LIMIT = 16 << 20
_MODEL = ("model_name", "model_module", "model_module_version")


class WidgetStates:
    def __init__(self) -> None:
        self._states: dict[str, dict[str, Any]] = {}
        #: The widgets with binary data, which isn't kept.
        self._binary: set[str] = set()
        self._size = 0

    def read(self, kind: str, content: Any) -> None:
        """Reads a `comm_open`, `comm_msg` or `comm_close` from the kernel."""
        if self._size > LIMIT:
            self._states.clear()
            return
        id = content["comm_id"]
        if kind == "comm_open" and content["target_name"] == "jupyter.widget":
            self._states[id] = {}
        if (state := self._states.get(id)) is None:
            return
        if kind == "comm_close":
            self._size -= _size_of(self._states.pop(id))
            self._binary.discard(id)
            return
        changes = content["data"].get("state", {})
        self._size += _size_of(changes) - _size_of({x: state[x] for x in changes if x in state})
        state.update(changes)
        if content["data"].get("buffer_paths"):
            self._binary.add(id)

    def reply(self) -> dict[str, object] | None:
        """Returns the kernel's reply to `request_states`, or None if part of it is unknown."""
        if self._binary or self._size > LIMIT:
            return None
        states = {
            id: {"state": state, **{name: state.get(f"_{name}") for name in _MODEL}}
            for id, state in self._states.items()
        }
        return {"method": "update_states", "states": states, "buffer_paths": []}


def _size_of(state: dict[str, Any]) -> int:
    return len(json.dumps(state)) if state else 0
