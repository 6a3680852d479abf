"""Decides which chunks a commit stores again, so that old packs can be deleted."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from grampus.datasets.index import MAX_PACK_BYTES

#: How many bytes any commit may move. One that frees a lot may move twice as much as it frees.
ALLOWANCE = 2 * 1024**2
#: How large a version's packs may be together, as a multiple of what it uses of them.
_MAX_OVERHEAD = 1.5
#: A pack is tiny if at most so many of its bytes are in use. So many of those may pile up.
_TINY_BYTES, _MAX_TINY_PACKS = ALLOWANCE // 16, 16
#: How many packs a version may have, besides two for each `MAX_PACK_BYTES` of its size.
_SPARE_PACKS = 128


class Usage(Struct, frozen=True):
    """How much of a pack the next version needs."""

    pack: int
    size: int
    live: int


def pack_bytes(total: int) -> int:
    """Returns the size of the packs for a version of `total` bytes. While a pack is emptied, its
    chunks are stored twice, so it must be a small part of the whole."""
    return max(ALLOWANCE, min(MAX_PACK_BYTES, total // 8))


def plan_moves(packs: Sequence[Usage], added: int, freed: int) -> dict[int, int]:
    """Returns how many bytes to move out of which pack. `added` is the size of the commit's new
    chunks, and `freed` that of the chunks that it no longer needs."""
    total = added + sum(pack.live for pack in packs)
    moves: dict[int, int] = {}
    budget = max(ALLOWANCE, 2 * freed)

    # Empty the packs that are least used. One that exceeds the budget takes several commits.
    excess = added + sum(pack.size for pack in packs) - _MAX_OVERHEAD * total
    for pack in sorted(packs, key=lambda pack: pack.live / pack.size):
        if excess <= 0 or budget <= 0:
            break
        moves[pack.pack] = min(pack.live, budget)
        budget -= pack.live
        excess -= pack.size - pack.live

    left = sorted((p for p in packs if moves.get(p.pack) != p.live), key=lambda pack: pack.live)
    tiny = [pack for pack in left if pack.live <= _TINY_BYTES]
    if len(tiny) >= _MAX_TINY_PACKS:
        for pack in tiny:
            if (budget := budget - pack.live) >= 0:
                moves[pack.pack] = pack.live

    # Small commits can't make large packs, so now and then one has to exceed its budget.
    left = [pack for pack in left if moves.get(pack.pack) != pack.live]
    size, surplus = pack_bytes(total), len(left) - _SPARE_PACKS - 2 * total // MAX_PACK_BYTES
    if surplus > 0:
        merged = 0
        for count, pack in enumerate(left):
            merged += pack.live
            if count - merged // size >= surplus and merged > size:
                break
            moves[pack.pack] = pack.live
    return moves
