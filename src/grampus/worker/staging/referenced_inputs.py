"""Finds the results that the inputs of an attempt refer to (`domain.values.references`)."""

from __future__ import annotations

import asyncio
import io
from collections.abc import Awaitable, Callable
from typing import BinaryIO

from grampus.domain.flow.elements import ITEM_INPUT
from grampus.domain.run import Value, describe_lost_output
from grampus.domain.values.references import REFERRING
from grampus.domain.values.trailer import Description, read_trailer
from grampus.protocol import Invocation
from grampus.worker.staging.blob_transfer import transfer_each
from grampus.worker.staging.needed_blobs import NeededBlob

_LOST_ITEM = (
    "the result that is its input is lost: no server has it any more. When the run has ended, run"
    " the task that made its list again: grampus run retry {run} --from TASK"
)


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
