"""Gives an interpreter or a terminal the files beside its note, in the person's working copy."""

from __future__ import annotations

import asyncio
import os
import threading
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from grampus.domain.copy_status import (
    COPIES_VARIABLE,
    WORKER_FILE,
    WORKER_VARIABLE,
    CopyReport,
    CopyStatus,
)
from grampus.domain.note_path import area_of, folder_of, is_within, read_note_path
from grampus.domain.note_sync import Entry
from grampus.domain.workbench import InterpreterSetup
from grampus.errors import GrampusError, InvalidInput
from grampus.tasks.notebook.working_copy.copy import WorkingCopy
from grampus.tasks.notebook.working_copy.disk import SMALL_FILE, describe
from grampus.tasks.notebook.working_copy.keeper import Keeper
from grampus.tasks.notebook.working_copy.places import (
    folder_copy,
    folder_name,
    linked_name,
    person_copy,
)
from grampus.tasks.notebook.working_copy.store import NoteStore, attempt_store
from grampus.workbench.status.notices import NOTICES

#: Seconds for which the start waits for the notes. Then it goes on with the files that are there.
START_WITHIN_S = 10.0
#: Minimum time between two changes of the key of the copy, in ms.
REPORT_INTERVAL_MS = 5000
_EMPTY = "Cells work in an empty folder, and files that they write are not saved"


class InterpreterFiles:
    """The working copy of this process. Without one, its methods do nothing."""

    def __init__(self, setup: InterpreterSetup) -> None:
        self._setup = setup
        self.copy: WorkingCopy | None = None
        self.status = CopyStatus(worker=os.environ.get(WORKER_VARIABLE, ""))
        self._keeper: Keeper | None = None
        self._reported: CopyReport | None = None
        self._is_closing = False

    @property
    def note_folder(self) -> str:
        """The folder of the note among the notes. It follows moves."""
        return folder_of(self._setup.note if self.copy is None else self.copy.note)

    @property
    def folder(self) -> Path:
        """The working directory for a kernel or a shell that starts now."""
        if self.copy is None:
            return Path.cwd()
        folder = self.copy.local(self.note_folder)
        # Somebody may have deleted it.
        return next(each for each in (folder, *folder.parents) if each.is_dir())

    @property
    def area(self) -> Path | None:
        """In a team, the folder above which other people's files may lie."""
        copy = self.copy
        return copy.local(area_of(self.note_folder)) if copy and copy.sides.in_team else None

    @property
    def own_home(self) -> Path | None:
        """In a team, the person's home folder on this worker, for keys and `.gitconfig`. It is not
        in the working copy, which is removed when it is not used."""
        copies, is_own_folder = os.environ.get(COPIES_VARIABLE), self.copy and self.copy.sides.top
        if not (self._setup.in_team and copies) or is_own_folder:
            return None
        return Path(copies) / "homes" / folder_name(self._setup.person)

    async def open(self) -> None:
        """Opens the copy, and fetches the small files in the note's folder and those above it. The
        rest follows while the kernel starts: `before_cell` waits for it."""
        try:
            if reason := await asyncio.to_thread(self._open):
                self.status = replace(self.status, off=f"{_EMPTY}: {reason}.")
        except OSError as error:
            reason = f"the working copy cannot be opened: {describe(error)}"
            self.status = replace(self.status, off=f"{_EMPTY}: {reason}.")
        if self.status.off:
            print(self.status.off, flush=True)

    async def before_cell(self) -> None:
        if self._keeper is not None:
            await self._keeper.before_cell()

    def stop_waiting(self) -> None:
        if self._keeper is not None:
            self._keeper.stop_waiting()

    def set_busy(self, is_busy: bool) -> None:
        if self._keeper is not None:
            self._keeper.set_busy(is_busy)

    def scan_soon(self) -> None:
        if self._keeper is not None:
            self._keeper.scan_soon()

    def close(self) -> None:
        """Sends the last changes. It blocks for some seconds at most."""
        self._is_closing = True
        if self._keeper is not None:
            self._keeper.stop()

    def _open_copy(self, copies: Path, store: NoteStore) -> WorkingCopy:
        setup, worker = self._setup, self.status.worker
        if setup.folder:
            # The user has agreed to the sync of a folder only if it has a name.
            name = linked_name(Path(setup.folder))
            if worker == setup.worker and name and is_within(setup.note, name):
                return folder_copy(Path(setup.folder), name, store, setup.person)
            detail = (
                f"The worker {setup.worker} had no room or did not respond, or cannot read that"
                f" folder. Cells work in a copy of its notes on {worker}. To try again, shut down"
                " this kernel or terminal. With isolation, first add the folder to the worker's"
                " setting team_paths."
            )
            NOTICES.show("folder", f"Not running in {setup.folder}", detail, "warning")
        elif setup.worker and setup.worker != worker:
            detail = (
                f"That worker had no room or did not respond, so this runs on {worker}. Files that"
                f" exist only on {setup.worker} aren't available here."
            )
            NOTICES.show("worker", f"Not running on {setup.worker}", detail, "warning")
        copy = person_copy(copies, setup.person, store)
        copy.sides.in_team = setup.in_team
        with suppress(OSError):
            (copy.private / WORKER_FILE).write_text(worker)
        return copy

    def _open(self) -> str:
        """Returns why there is no copy, or ""."""
        try:
            note = read_note_path(self._setup.note)
        except InvalidInput as invalid:
            return f"the path of its note is not valid: {invalid.problems[0].message}"
        if not note:
            return "this kernel was started without a notebook"
        copies, store = os.environ.get(COPIES_VARIABLE), attempt_store()
        if not copies:
            return "its worker has named no folder for working copies"
        if store is None:
            return "the servers have given this kernel no access to your files"
        copy = self._open_copy(Path(copies), store)
        try:
            # Earlier moves must not be taken for those of this note.
            error = _pull_for_start(copy, note)
            copy.include(note)
        except OSError:
            copy.close()
            raise
        if error is None:
            _pull_for_start(copy, note)
        self.copy, self._keeper = copy, Keeper(copy, self._on_status)
        self._keeper.after_sync = self._after_sync
        self._keeper.start()
        return ""

    def _on_status(self, status: CopyStatus) -> None:
        self.status = replace(status, worker=self.status.worker)

    def _after_sync(self) -> None:
        assert self.copy is not None
        if not self.copy.sides.top:  # A folder of the user is not the worker's to report.
            self._report()

    def _report(self) -> None:
        """Tells the cluster how many files are only on this worker."""
        assert self.copy is not None
        now, last, count = self.copy.sides.clock.now(), self._reported, self.status.kept_count
        has_private = bool(self.copy.sender.scan.private)
        if last is not None and (count, has_private) == (last.only_here, last.has_private):
            return
        if last is None or self._is_closing or abs(now - last.at) >= REPORT_INTERVAL_MS:
            report = CopyReport(self._setup.person, self.status.worker, count, now, has_private)
            self.copy.sides.store.report_copy(report)
            self._reported = report


def _pull_for_start(copy: WorkingCopy, note: str) -> Exception | None:
    """Fetches the small files beside and above a note. Returns the error if that fails."""
    outcome: list[Exception | None] = [TimeoutError()]

    def is_near(each: Entry) -> bool:
        return each.size <= SMALL_FILE and is_within(note, folder_of(each.path))

    def pull() -> None:
        try:
            copy.pull(only=is_near)
            outcome[0] = None
        except (GrampusError, OSError) as error:
            outcome[0] = error

    thread = threading.Thread(target=pull, daemon=True)
    thread.start()
    thread.join(START_WITHIN_S)
    return outcome[0]
