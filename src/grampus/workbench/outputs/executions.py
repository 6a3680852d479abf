"""Follows the latest execution of each cell through the kernel's messages. It does no I/O.

Each change is also described as a *step*, which `follow.js` repeats in the pages that didn't run
the cell.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

import msgspec

from grampus.workbench.kernels.kernel_messages import fields_of
from grampus.workbench.outputs.cell_output import CellOutput, Output, stream_output
from grampus.workbench.outputs.widget_states import WidgetStates

#: The characters that are kept for one cell, and for all. A notebook can have 64 MiB.
CELL_LIMIT, TOTAL_LIMIT = 16 << 20, 40 << 20
MAX_CELLS = 5_000
_FIELDS = {
    "display_data": ("data", "metadata"),
    "execute_result": ("data", "metadata", "execution_count"),
    "error": ("ename", "evalue", "traceback"),
}
Step = dict[str, Any]


class _Header(msgspec.Struct):
    msg_id: str = ""
    msg_type: str = ""
    session: str = ""


_decode_header = msgspec.json.Decoder(_Header).decode


@dataclass(eq=False)
class Execution:
    #: The ID of its `execute_request`.
    request: str
    cell: str
    code: str
    #: The page that has sent the request. JupyterLab shows the output there by itself.
    owner: object
    output: CellOutput = field(default_factory=CellOutput)
    count: int | None = None
    is_running: bool = True
    clears_next: bool = False
    #: How many changes there have been, and how many of them are in the note.
    changes: int = 0
    saved_changes: int = 0

    @property
    def is_saved(self) -> bool:
        return self.changes == self.saved_changes

    def step(self, do: str, **details: object) -> Step:
        return {"do": do, "request": self.request, "cell": self.cell, **details}

    def replay(self) -> Iterator[Step]:
        yield self.step("begin", code=self.code, is_under_way=self.is_running)
        for output, display_id in self.output.for_page():
            yield self.step("add", output=output, display=display_id)
        if not self.is_running:
            yield self.step("end", count=self.count)


class Executions:
    def __init__(self) -> None:
        self.by_request: dict[str, Execution] = {}
        self.widgets = WidgetStates()
        #: The session that the kernel names in its messages.
        self.session = ""
        self._by_cell: dict[str, Execution] = {}
        self._steps: list[tuple[object, Step]] = []
        #: The request whose output each `ipywidgets.Output` is capturing.
        self._captures: dict[str, str] = {}
        #: At least the size of all outputs.
        self._size = 0

    def take_steps(self) -> list[tuple[object, Step]]:
        """Returns the steps since the last call, each with the owner of its execution."""
        steps, self._steps = self._steps, []
        return steps

    def unsaved(self) -> list[Execution]:
        return [each for each in self.by_request.values() if not each.is_saved]

    def begin(self, request: str, cell: str, code: str, owner: object) -> None:
        for old in {self._by_cell.get(cell), self.by_request.get(request)}:
            if old is not None:
                self._forget(old)
        if len(self._by_cell) >= MAX_CELLS:
            self._forget(min(self._by_cell.values(), key=lambda x: (x.is_running, not x.is_saved)))
        self.by_request[request] = self._by_cell[cell] = Execution(request, cell, code, owner)
        self._change(self._by_cell[cell], "begin", code=code)

    def end_all(self, reason: str) -> None:
        """Call it when the kernel's process has ended. The cell that was running shows `reason`."""
        self._captures.clear()
        self.widgets = WidgetStates()
        for execution in self.by_request.values():
            if execution.is_running:
                if execution.count is not None:
                    self._write(execution, "stderr", f"\n[{reason}]\n")
                self._end(execution)

    def read(self, message: Sequence[bytes]) -> None:
        """A message that violates the protocol comes from a user's program, and has no effect."""
        with suppress(ValueError, LookupError, TypeError, AttributeError, RecursionError):
            header, parent, _, content = fields_of(message)[:4]
            head = _decode_header(header)
            kind, self.session = head.msg_type, head.session
            execution = self.by_request.get(_decode_header(parent).msg_id)
            if kind == "update_display_data":
                self._update(json.loads(content), len(content))
            elif kind in ("comm_open", "comm_msg", "comm_close"):
                self.widgets.read(kind, fields := json.loads(content))
                if kind == "comm_msg" and b'"msg_id"' in content:
                    self._on_widget(fields)
                elif kind == "comm_close" and execution is not None:
                    # A new page would show an error in place of a closed widget.
                    execution.output.remove(fields["comm_id"])
            elif execution is not None:
                self._on_message(execution, kind, json.loads(content), len(content))
            self._size += len(content) + len(header)
        if self._size > TOTAL_LIMIT:
            self._make_room()

    def _on_message(self, execution: Execution, kind: str, content: Any, size: int) -> None:
        if kind == "execute_input":
            execution.count = int(content["execution_count"])
        elif kind == "status" and content["execution_state"] == "idle":
            self._end(execution)
        elif execution.request in self._captures.values():
            return
        elif kind == "clear_output":
            execution.clears_next = True
            if not content.get("wait"):
                self._clear_if_due(execution)
        elif kind == "stream":
            self._clear_if_due(execution)
            self._write(execution, str(content["name"]), "".join(content["text"]))
        elif kind in _FIELDS:
            output, display_id = _output_of(kind, content), _display_id(content)
            self._clear_if_due(execution)
            self._update(content, size)
            execution.output.add(output, size, display_id or _widget_id(output))
            self._change(execution, "add", output=output, display=display_id)

    def _on_widget(self, content: Any) -> None:
        if request := content["data"]["state"]["msg_id"]:
            self._captures[content["comm_id"]] = request
        else:
            self._captures.pop(content["comm_id"], None)

    def _write(self, execution: Execution, name: str, text: str) -> None:
        execution.output.write(name, text)
        self._change(execution, "add", output=stream_output(name, text))

    def _update(self, content: Any, size: int) -> None:
        if display_id := _display_id(content):
            output = _output_of("display_data", content)
            for execution in self.by_request.values():
                if execution.output.update(output, size, display_id):
                    self._change(execution, "update", output=output, display=display_id)

    def _clear_if_due(self, execution: Execution) -> None:
        if execution.clears_next:
            execution.clears_next = False
            execution.output.clear()
            self._change(execution, "clear")

    def _end(self, execution: Execution) -> None:
        execution.is_running = False
        self._change(execution, "end", count=execution.count)

    def _change(self, execution: Execution, do: str, **details: object) -> None:
        execution.changes += 1
        self._steps.append((execution.owner, execution.step(do, **details)))
        if execution.output.size > CELL_LIMIT:
            execution.output.shorten(CELL_LIMIT)

    def _make_room(self) -> None:
        """Saved output is only kept in case a thread or another cell adds to it."""
        self._size = sum(each.output.size for each in self.by_request.values())
        while self._size > TOTAL_LIMIT * 0.9:
            largest = max(
                self.by_request.values(),
                key=lambda each: (each.is_saved and not each.is_running, each.output.size),
            )
            self._size -= largest.output.size
            if largest.is_saved and not largest.is_running:
                self._forget(largest)
            else:
                largest.output.shorten(largest.output.size)
                self._size += largest.output.size

    def _forget(self, execution: Execution) -> None:
        del self.by_request[execution.request], self._by_cell[execution.cell]


def _output_of(kind: str, content: Any) -> Output:
    fields = {**content, "metadata": content.get("metadata") or {}}
    return {"output_type": kind, **{name: fields[name] for name in _FIELDS[kind]}}


def _widget_id(output: Output) -> str:
    view = output.get("data", {}).get("application/vnd.jupyter.widget-view+json", {})
    return str(view.get("model_id", ""))


def _display_id(content: Any) -> str:
    return str((content.get("transient") or {}).get("display_id") or "")
