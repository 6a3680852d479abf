"""Keeps a folder of this machine in sync with its notes, and has their cells run in it.

An ephemeral key says which folder and worker belong to the notes. While it exists, servers send
their interpreters there."""

from __future__ import annotations

import os
import signal
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from grampus.cli.output import escape, note
from grampus.cli.workbench import folder_choice
from grampus.domain.copy_status import CopyStatus
from grampus.domain.workbench import LinkedFolder, folder_keys
from grampus.errors import ConditionFailed, GrampusError, NotFound, Refused
from grampus.tasks.notebook.working_copy.keeper import Keeper
from grampus.tasks.notebook.working_copy.places import folder_copy, link_folder, linked_name
from grampus.tasks.notebook.working_copy.scan import OWN_FOLDER
from grampus.tasks.notebook.working_copy.store import PerThread

if TYPE_CHECKING:
    from grampus.config import Config
    from grampus.sdk.client import Client
    from grampus.sdk.sessions import Session

#: Seconds after which the key is gone when this process was killed.
TTL_S = 5.0
#: Seconds for which the command waits until its interpreters have ended.
END_WITHIN_S = 20.0
#: Number of files with a problem that are named at once.
_MAX_LINES = 10


class SyncedFolder:
    def __init__(
        self, client: Client, config: Config, folder: Path, name: str | None, yes: bool, join: bool
    ) -> None:
        """Checks the folder, and asks before its first upload. Raises GrampusError."""
        self._client, self._folder = client, folder
        folder_choice.check_folder(folder, config)
        self._link = folder_choice.find_worker(client, folder)
        # The user agrees to the upload to one cluster.
        self._cluster_file = folder / OWN_FOLDER / "cluster"
        self._cluster = client.notes.cluster()
        before = self._cluster_file.read_text() if self._cluster_file.is_file() else None
        self._person = client.notes.whose().person
        #: The folder of notes.
        self.name = folder_choice.choose_name(client, folder, name, before, join, self._person)
        notes = client.notes.sync.changes(self.name).entries
        upload = folder_choice.check_upload(folder, config)
        if before is None or linked_name(folder) is None:
            folder_choice.ask_to_upload(folder, self.name, upload, notes, yes, self._person)
        self._key = folder_keys(self._person).decode() + self.name
        self._is_linked = False
        self._told: set[str] = set()
        self._telling = threading.Lock()

    @contextmanager
    def syncing(self) -> Iterator[None]:
        """Syncs the folder during the block. Ctrl-C and SIGTERM end it without an error. Then
        the interpreters in the folder end, because they would keep syncing it."""
        signal.signal(signal.SIGTERM, signal.default_int_handler)
        client = self._client
        session = self._take_name()
        stopped = threading.Event()
        holder = threading.Thread(target=self._hold_name, args=(session, stopped), daemon=True)
        holder.start()
        try:
            store = PerThread(lambda: client.copy().notes.sync)
            copy = folder_copy(self._folder, self.name, store, self._person)
            self._cluster_file.write_text(self._cluster)
            self._is_linked = True
            keeper = Keeper(copy, self._tell)
            try:
                copy.pull()
                copy.push()
                keeper.start()
                keeper.set_busy(True)
                self._tell_start()
                yield
            except KeyboardInterrupt:
                note("")
            finally:
                stopped.set()
                holder.join(TTL_S)
                self._end_interpreters()
                keeper.stop()
            self._tell_end(copy.status())
        except OSError as error:
            raise Refused(f"{self._folder} cannot be synced: {error}") from error
        finally:
            stopped.set()
            holder.join(TTL_S)

    def _take_name(self) -> Session:
        """Writes the key. Waits for that of a command that was killed. Raises Refused."""
        keys, end = self._client.kv, time.monotonic() + TTL_S + 2
        session = keys.session(f"workbench-{os.getpid()}", TTL_S)
        try:
            while True:
                with suppress(ConditionFailed):
                    value = msgspec.json.encode(self._link)
                    keys.put(self._key, value, if_revision=0, session=session)
                    return session
                with suppress(NotFound):
                    other = msgspec.json.decode(keys.get(self._key).value, type=LinkedFolder)
                    if time.monotonic() > end:
                        raise Refused(
                            f"another `grampus workbench` syncs {escape(self.name)} with"
                            f" {escape(other.folder)} on {other.worker}. Stop it first, or open the"
                            f" page with: grampus workbench {escape(self.name)}"
                        )
                time.sleep(0.5)
        except BaseException:
            session.close()
            raise

    def _hold_name(self, session: Session, stopped: threading.Event) -> None:
        """Writes the key again when it was lost, as after the machine has slept."""
        while not stopped.wait(1):
            self._keep_link()
            if not session.lives:
                with suppress(GrampusError):
                    session.close()
                with suppress(GrampusError):
                    session = self._take_name()
        with suppress(GrampusError):
            session.close()

    def _keep_link(self) -> None:
        """Marks the folder again after `git clean -x`. Otherwise new interpreters would run outside
        of it, and git would list the state of the sync."""
        if self._is_linked and linked_name(self._folder) is None:
            with suppress(OSError):
                link_folder(self._folder, self.name)
                self._cluster_file.write_text(self._cluster)
                note(
                    f"{OWN_FOLDER} was deleted, and the sync starts over: files that are missing"
                    " here are downloaded again"
                )

    def _tell_start(self) -> None:
        note(f"{self._folder} is synced with the notes in {escape(self.name)}/. Cells run in it")
        for line in folder_choice.describe_environment(self._folder):
            note(line)
        for each in self._client.interpreters.list():
            if each.note.startswith(f"{self.name}/") and each.folder != str(self._folder):
                note(
                    f"{escape(each.note)} still runs outside of this folder. To move it here, run:"
                    f" grampus kernel stop {each.id[:8]}"
                )
        note("Ctrl-C stops the sync, and ends the kernels and terminals in this folder")

    def _end_interpreters(self) -> None:
        interpreters, end = self._client.interpreters, time.monotonic() + END_WITHIN_S
        ended: set[str] = set()
        try:
            while time.monotonic() < end and (
                found := [
                    each
                    for each in interpreters.list()
                    if each.folder == str(self._folder) and each.note.startswith(f"{self.name}/")
                ]
            ):
                for each in found:
                    if each.id not in ended:
                        interpreters.stop(each.id)
                        ended.add(each.id)
                        note(f"ending the kernel of {escape(each.note)}")
                time.sleep(0.2)
        except GrampusError as error:
            note(f"kernels may still run in this folder, and sync it: {error}")

    def _tell(self, status: CopyStatus) -> None:
        """Prints each problem once, when it appears."""
        lines = [
            f"conflict: {each.path} was changed in two places. Your version is in {each.file}"
            for each in status.conflicts
        ]
        lines += [f"not downloaded: {each.path}: {each.reason}" for each in status.missing]
        if status.unsaved_since is not None:
            lines.append(f"changes are not saved at the moment: {status.problem}")
        if status.question is not None:
            lines.append(
                f"{status.question.files:,} files are gone from this folder. Their copies in the"
                " cluster stay. To delete those or restore the files, open a notebook or terminal"
                " in the page"
            )
        with self._telling:
            new = [line for line in lines if line not in self._told]
            self._told = set(lines)
            for line in new[:_MAX_LINES]:
                note(escape(line))
            if len(new) > _MAX_LINES:
                note(f"and {len(new) - _MAX_LINES:,} more")

    def _tell_end(self, status: CopyStatus) -> None:
        for each in status.kept[:_MAX_LINES]:
            note(escape(f"only in this folder: {each.path}: {each.reason}"))
        if status.kept_count > _MAX_LINES:
            note(f"and {status.kept_count - _MAX_LINES:,} more")
        unsaved = "" if status.unsaved_since is None else ", and its last changes were not saved"
        note(f"the sync has stopped{unsaved}. To resume, run the same command again")
