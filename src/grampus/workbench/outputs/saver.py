"""Saves the output that no page is there to save."""

from __future__ import annotations

import asyncio
import io
import threading
from collections.abc import Callable, Mapping
from functools import partial

from grampus.domain.note_path import is_notebook
from grampus.domain.note_sync import Edit
from grampus.errors import GrampusError, Refused
from grampus.tasks.notebook.working_copy.copy import WorkingCopy
from grampus.workbench.outputs.executions import Execution
from grampus.workbench.outputs.late_output import Result, with_results

#: The least time between two saves, in seconds.
INTERVAL_S = 3.0
#: Until a cell ends, each pause is one interval longer than the last, up to this many.
MAX_PAUSE = 20
#: How long an interpreter that ends waits for its last save, in seconds.
LAST_SAVE_S = 5.0
#: How often a save starts over because somebody else has saved first.
_TRIES = 5


class OutputSaver:
    def __init__(
        self,
        find_unwatched: Callable[[], list[Execution]],
        store: Callable[[Mapping[str, Result]], None],
    ) -> None:
        self._find_unwatched, self._store = find_unwatched, store
        #: In intervals.
        self._pause = self._waited = 0
        self._has_failed = False

    async def run(self) -> None:
        while True:
            await asyncio.sleep(INTERVAL_S)
            await self.on_interval()

    async def on_interval(self) -> None:
        self._waited += 1
        if not (unwatched := self._find_unwatched()):
            return
        if not (self._has_failed or all(each.is_running for each in unwatched)):
            self._pause = 0
        if self._waited > self._pause:
            self._pause, self._waited = min(self._pause + 1, MAX_PAUSE), 0
            await asyncio.to_thread(self._prepare())

    def save_before_exit(self) -> None:
        """Blocks for LAST_SAVE_S at most."""
        thread = threading.Thread(target=self._prepare(), daemon=True)
        thread.start()
        thread.join(LAST_SAVE_S)

    def _prepare(self) -> Callable[[], None]:
        """Returns a function that saves the output as it is now, on any thread."""
        changes = {each: each.changes for each in self._find_unwatched()}
        results = {x.cell: Result(x.code, x.count, x.output.stored()) for x in changes}
        return partial(self._save, changes, results)

    def _save(self, changes: dict[Execution, int], results: dict[str, Result]) -> None:
        try:
            if results:
                self._store(results)
        except (GrampusError, OSError, ValueError, RecursionError) as error:
            if not self._has_failed:
                print(f"the output of cells isn't saved yet: {error}", flush=True)
            self._has_failed = True
            return
        self._has_failed = False
        for execution, count in changes.items():
            execution.saved_changes = max(execution.saved_changes, count)


def store_results(copy: WorkingCopy | None, results: Mapping[str, Result]) -> None:
    """Saves them with the attempt's credential, which ends when the interpreter is replaced."""
    if copy is None:
        raise Refused("this kernel has no access to its notebook")
    store = copy.sides.store
    for _ in range(_TRIES):
        copy.pull(only=lambda _: False)  # The note may have been saved, moved or deleted.
        note = copy.sides.state.notes.get(copy.note)
        if note is None or note.is_folder or not is_notebook(note.path):
            return
        store.download(note.hash, stored := io.BytesIO())
        if (content := with_results(stored.getvalue(), results)) is None:
            return
        digest, size = store.upload(io.BytesIO(content))
        edit = Edit(note.path, "save", note.revision, digest, size, note.executable)
        (result,) = store.change([edit], author=copy.sides.author)
        if result.outcome == "done":
            return
        if result.outcome != "conflict":
            break
    raise Refused(result.reason)
