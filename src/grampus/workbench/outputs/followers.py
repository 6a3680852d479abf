"""Sends each page the output of the cells that other pages have run, and knows which output no
page will save."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Protocol

from grampus.workbench.outputs.executions import Execution, Executions

#: The types of the messages to and from `follow.js`.
STEPS, FOLLOW, SAVED = "grampus_steps", "grampus_follow", "grampus_saved"


class Viewer(Protocol):
    @property
    def is_present(self) -> bool: ...
    def notify(self, kind: str, content: dict[str, object]) -> None: ...


class Followers:
    def __init__(self) -> None:
        self.executions = Executions()
        self._following: set[Viewer] = set()
        #: The pages that have run a cell.
        self._owners: set[Viewer] = set()

    def on_request(self, page: Viewer, kind: str, request: Any) -> None:
        """`request` has the fields of a message, which may be malformed."""
        with suppress(LookupError, TypeError):
            if kind == FOLLOW:
                self._follow(page)
                self._vouch(page, set(request["content"]["untrusted"]))
            elif kind == "comm_msg":
                if request["content"]["data"]["method"] == "request_states":
                    self._send_widgets(page, request["content"]["comm_id"])
            elif kind == SAVED:
                for id in request["content"]["requests"]:
                    execution = self.executions.by_request.get(id)
                    if execution is not None and not execution.is_running:
                        execution.saved_changes = execution.changes
            else:
                cell, code = str(request["metadata"]["cellId"]), str(request["content"]["code"])
                self.executions.begin(str(request["header"]["msg_id"]), cell, code, page)
                self._owners.add(page)
                self._send_steps()

    def on_published(self, messages: Sequence[Sequence[bytes]]) -> None:
        for message in messages:
            self.executions.read(message)
        self._send_steps()

    def on_kernel_end(self, reason: str) -> None:
        self.executions.end_all(reason)
        self._send_steps()

    def forget(self, page: Viewer) -> None:
        self._following.discard(page)
        self._owners.discard(page)
        for execution in self.executions.by_request.values():
            if execution.owner is page:
                execution.owner = None

    def unwatched(self) -> list[Execution]:
        if any(each.is_present for each in self._following):
            return []
        present = {each for each in self._owners if each.is_present}
        return [each for each in self.executions.unsaved() if each.owner not in present]

    def _follow(self, page: Viewer) -> None:
        self._following.add(page)
        for execution in self.executions.by_request.values():
            if execution.owner is not page and (execution.is_running or not execution.is_saved):
                page.notify(STEPS, {"steps": list(execution.replay())})

    def _vouch(self, page: Viewer, cells: set[str]) -> None:
        """An interpreter can't sign what it saves, so it tells the page which output is its own."""
        for execution in self.executions.by_request.values():
            if execution.cell in cells and execution.is_saved:
                data = [each["data"] for each in execution.output.stored() if "data" in each]
                page.notify(STEPS, {"steps": [execution.step("trust", data=data)]})

    def _send_widgets(self, page: Viewer, comm: str) -> None:
        is_busy = any(each.is_running for each in self.executions.by_request.values())
        if is_busy and (reply := self.executions.widgets.reply()):
            page.notify("comm_msg", {"comm_id": comm, "data": reply})

    def _send_steps(self) -> None:
        steps = self.executions.take_steps()
        for page in self._following:
            if foreign := [step for owner, step in steps if owner is not page]:
                page.notify(STEPS, {"steps": foreign})
