"""The results and files of upstream tasks, and all that those results refer to."""

from __future__ import annotations

import asyncio
import io
import os
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import BinaryIO

from grampus.domain.flow.elements import ITEM_INPUT
from grampus.domain.run import Value, describe_lost_output
from grampus.domain.values.references import REFERRING
from grampus.domain.values.trailer import Description, read_trailer
from grampus.protocol import Invocation
from grampus.worker.core.journal_state import Launched
from grampus.worker.process.file_tree import remove
from grampus.worker.staging.blob_transfer import transfer_each
from grampus.worker.staging.needed_blobs import NeededBlob, needed_inputs
from grampus.worker.staging.needs.need import Deadline, Need

_LOST_ITEM = (
    "the result that is its input is lost: no server has it any more. When the run has ended, run"
    " the task that made its list again: grampus run retry {run} --from TASK"
)
#: A result is compared with this many columns of its inputs. Any other is written again.
_MAX_COLUMNS = 1024


class Inputs(Need):
    """It also removes the attempt's folder in `files`, whoever has used that."""

    _warnings: Sequence[str] = ()
    #: True if its team's folder may have inputs for it.
    _has_given = False

    def take_now(self) -> bool:
        invocation, transfer = self.invocation, self.stores.transfer
        if invocation.files or invocation.earlier_files:
            return False
        for blob in needed_inputs(invocation):
            if self.stores.team or not transfer.has(blob.hash, self.staged.since.data):
                return False
        return not has_references(invocation, transfer.path)

    async def take(self, deadline: Deadline) -> None:
        staged, invocation, path_of = self.staged, self.invocation, self.stores.transfer.path
        give = partial(self._give, deadline)
        inputs = {blob.hash: blob for blob in needed_inputs(invocation)}
        await transfer_each(give, inputs.values())
        await fetch_references(invocation, give, path_of)
        if staged.columns:
            staged.has_files_folder = True
            self.stores.tracking.record_columns(staged.stem, staged.columns)
        if invocation.files or invocation.earlier_files:
            staged.has_files_folder = True
            staged.invocation, self._warnings = await self.stores.tracking.unpack_inputs(
                staged.stem, invocation, partial(self.fetch, deadline), path_of
            )

    async def _give(self, deadline: Deadline, blob: NeededBlob) -> None:
        """Fetches a blob that the task opens itself."""
        await self.fetch(deadline, blob)
        if blob.is_column and len(self.staged.columns) < _MAX_COLUMNS:
            self.staged.columns += (blob.hash,)
        if (team := self.stores.team) is not None:
            self._has_given = True
            path = self.stores.transfer.path(blob.hash)
            await asyncio.to_thread(team.give_input, self.staged.stem, path)

    def warnings(self) -> Sequence[str]:
        return self._warnings

    def adopt(self, record: Launched) -> None:
        self.staged.has_files_folder = record.endpoint is None
        self.staged.columns = self.stores.tracking.recorded_columns(self.staged.stem)
        self.staged.blobs.update(self.staged.columns)
        self._has_given = True

    def release(self) -> None:
        stem, team = self.staged.stem, self.stores.team
        if self.staged.has_files_folder or has_received_files(self) or self._has_left_columns():
            self.stores.tracking.release(stem)
        if team is not None and self._has_given:
            asyncio.get_running_loop().run_in_executor(None, remove, team.inputs_of(stem))

    def _has_left_columns(self) -> bool:
        if self.staged.invocation is None or not self.invocation.splits_columns:
            return False
        return os.access(self.stores.tracking.scratch_folder(self.staged.stem), os.F_OK)


def has_received_files(need: Need) -> bool:
    """Returns True if the attempt has unpacked files that came inside a result."""
    staged = need.staged
    inputs = {} if staged.invocation is None else staged.invocation.inputs
    has_pickles = any(value.encoding == "pickle" for value in inputs.values())
    return has_pickles and os.path.exists(need.stores.tracking.scratch_folder(staged.stem))


def has_references(invocation: Invocation, path_of: Callable[[str], str]) -> bool:
    """Reads only the first bytes of each input, which must be in the store. Raises OSError."""
    for value in invocation.inputs.values():
        if value.encoding == "pickle":
            with _open(value, path_of) as file:
                if file.read(len(REFERRING)) == REFERRING:
                    return True
    return False


async def fetch_references(
    invocation: Invocation,
    fetch: Callable[[NeededBlob], Awaitable[None]],
    path_of: Callable[[str], str],
) -> None:
    """Fetches all that the inputs refer to, also indirectly."""
    for name, value in invocation.inputs.items():
        what, lost = f"the output of {name}", describe_lost_output(invocation.run, name)
        if name == ITEM_INPUT:
            what, lost = "its element", _LOST_ITEM.format(run=invocation.run)
        todo = [value] if value.encoding == "pickle" else []
        while todo:
            found = await asyncio.to_thread(_describe_referring, todo.pop(), path_of)
            needed = [
                NeededBlob(hash, what, lost, size, is_column=bool(found.cuts))
                for hash, size in dict.fromkeys(found.references)
            ]
            await transfer_each(fetch, needed)
            if not found.cuts:
                todo += (Value("pickle", None, blob.hash, blob.size) for blob in needed)


def _describe_referring(value: Value, path_of: Callable[[str], str]) -> Description:
    with _open(value, path_of) as file:
        if file.read(len(REFERRING)) != REFERRING:
            return Description()
        return read_trailer(file).description


def _open(value: Value, path_of: Callable[[str], str]) -> BinaryIO:
    return io.BytesIO(value.data or b"") if value.blob is None else open(path_of(value.blob), "rb")
