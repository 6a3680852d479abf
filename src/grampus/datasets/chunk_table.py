"""The distinct chunks of a version. There can be a million, so they are kept in arrays."""

from __future__ import annotations

from array import array
from collections.abc import Sequence

from grampus.datasets.entries import PLACE, Entry

#: In place of a pack's number.
NOWHERE = 2**32 - 1


class ChunkTable:
    """Numbers the distinct chunks of `entries` in the order in which they first occur."""

    def __init__(self, entries: Sequence[Entry]) -> None:
        self._entries = entries
        # A hash table with linear probing. It holds the chunks' numbers, and is at most half full.
        self._slots = array("i", [-1]) * (2 * sum(entry.chunks for entry in entries) + 1)
        #: For each distinct chunk: the first entry that has it, and its position there.
        self.entry, self.position = array("I"), array("I")
        #: The number of each chunk of each entry.
        self._numbers = array("I")
        for at, entry in enumerate(entries):
            for position in range(entry.chunks):
                slot = self._find_slot(entry.digest(position))
                if self._slots[slot] < 0:
                    self._slots[slot] = len(self.entry)
                    self.entry.append(at)
                    self.position.append(position)
                self._numbers.append(self._slots[slot])
        #: For each distinct chunk: where it is stored.
        self.pack = array("I", [NOWHERE]) * len(self)
        self.offset = array("I", [0]) * len(self)

    def __len__(self) -> int:
        return len(self.entry)

    def find(self, digest: bytes) -> int | None:
        number = self._slots[self._find_slot(digest)]
        return None if number < 0 else number

    def digest(self, number: int) -> bytes:
        return self._entries[self.entry[number]].digest(self.position[number])

    def length(self, number: int) -> int:
        return self._entries[self.entry[number]].length(self.position[number])

    def places(self) -> list[bytes]:
        """Returns `Entry.places` for each entry."""
        places, start = [], 0
        for entry in self._entries:
            numbers = self._numbers[start : start + entry.chunks]
            each = bytearray()
            for number in numbers:
                each += PLACE.pack(self.pack[number], self.offset[number])
            places.append(bytes(each))
            start += len(numbers)
        return places

    def _find_slot(self, digest: bytes) -> int:
        slot = hash(digest) % len(self._slots)
        while self._slots[slot] >= 0 and self.digest(self._slots[slot]) != digest:
            slot = (slot + 1) % len(self._slots)
        return slot
