"""The compact form in which messages list blobs: 32 bytes for each."""

from __future__ import annotations

from collections.abc import Iterable


def pack_hashes(hashes: Iterable[str]) -> bytes:
    return bytes.fromhex("".join(hashes))


def unpack_hashes(packed: bytes) -> tuple[str, ...]:
    return tuple(packed[at : at + 32].hex() for at in range(0, len(packed), 32))
