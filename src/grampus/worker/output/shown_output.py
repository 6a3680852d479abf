"""Masks what stays in an attempt's files, whenever a piece of them is read: the credentials that
Grampus hands out, and the password of this machine's proxy."""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache

from msgspec.structs import replace

from grampus.domain.secrets.secret import SECRETS
from grampus.protocol import LogChunk
from grampus.tasks.masking.credentials import (
    MIN_PART_BYTES,
    REACH,
    mask_credentials,
    may_have_credentials,
)
from grampus.tasks.masking.masks import Masks


def mask_piece(
    chunk: LogChunk,
    read: Callable[[int, int], LogChunk],
    own: tuple[str, ...],
    proxy: Masks | None,
    *,
    is_live: bool,
) -> LogChunk:
    """`read` returns another piece of the same stream, by offset and limit. `own` has the
    credentials of the attempt, which are also found in other encodings and without their prefix."""
    # A value may begin before the piece, and end after it.
    reach, end = REACH if proxy is None else proxy.reach, chunk.offset + len(chunk.data)
    before = after = b""
    if chunk.offset:
        near = read(max(0, chunk.offset - reach), reach)
        before = near.data[: max(0, chunk.offset - near.offset)]
    if end < chunk.size:
        after = read(end, reach).data
    window = before + chunk.data + after
    masked, waiting = _without_credentials(window, own), 0
    if proxy is not None:
        masked = proxy.mask(masked)
        # The newest bytes of a running attempt wait as long as they may begin a password.
        waiting = proxy.open_end(window) if is_live and len(after) < reach else 0
    data = masked[len(before) : len(window) - max(waiting, len(after))]
    size = chunk.offset + len(data) if waiting > len(after) else chunk.size
    return replace(chunk, data=data, size=size)


def _without_credentials(data: bytes, own: tuple[str, ...]) -> bytes:
    if not may_have_credentials(data):
        return data
    masked = mask_credentials(data)
    if not own:
        return masked
    masks = _masks_of(own)
    masked = masks.mask(masked)
    # Nothing waits for the rest of a credential, or a prompt without a line end might not appear.
    begun = masks.open_end(masked)
    return masked if begun < MIN_PART_BYTES else masked[:-begun] + b"*" * begun


@lru_cache(maxsize=64)
def _masks_of(values: tuple[str, ...]) -> Masks:
    return Masks({f"{SECRETS}credential {n}": value for n, value in enumerate(values)})
