"""Finds the values of secrets in the output of an attempt, and masks them.

A byte is masked if and only if it belongs to an occurrence of a form (`secret_forms`), also where
occurrences overlap. This depends on at most `reach` bytes before and after it, so a stream can be
masked in pieces, from any offset on, with the same result. A mask is as long as what it hides, and
line ends stay.

Short values are masked only as whole words (`words`). Output with escape sequences is searched both
as it is and without them (`colours`), and the sequences stay.

Where a stream has lost a part, because it was longer than its limit, a value may be cut in two.
What may be the beginning of a form before such a cut, and the end of one after it, is masked too.

All loops over data are in C: an attempt may print 64 MiB that consist of its secret only.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable, Mapping
from functools import lru_cache

from grampus.domain.secrets.secret import SECRETS, is_short, masked_texts
from grampus.tasks.masking.colours import ESCAPE, MAX_COLOUR_BYTES, Coloured
from grampus.tasks.masking.inner_values import inner_values
from grampus.tasks.masking.secret_forms import (
    forms_of,
    plain_forms_of,
    result_forms_of,
    short_base64_of,
    words_of,
)
from grampus.tasks.masking.words import LOOK_BEHIND, Word

#: Beginnings and ends of forms that are shorter than this, in bytes, are looked up in sets.
_SHORT = 8
#: Long forms are searched for together if there are more than this: one word of `_WORD` bytes
#: in each *stride* of data is compared with the words that begin in the first stride of a form.
#: Each occurrence contains such a word. Longer forms allow a longer stride, which is faster.
_MAX_SINGLE_SEARCHES = 16
_WORD, _STRIDES = 8, (32, 8)
#: If so many bytes look like text, those that follow probably do too.
_TEXT_SAMPLE = 4096
#: Stands for omitted text in the reason of a failure; and the minimum length of a part of a value
#: beside it that is masked.
_OMITTED, _MIN_PART_BYTES = "…".encode(), 4
#: A form with more positions at which it can overlap itself is searched for at each position.
_MAX_OVERLAPS = 8
#: Translates masked bytes to `*`. Line ends stay, and 0 stands for a byte that is not masked.
_MASK = bytes(byte if byte in b"\0\r\n" else ord("*") for byte in range(256))


class _FormIndex:
    """The forms of the values of an attempt, prepared for searches."""

    def __init__(self, texts: list[tuple[str, str]]) -> None:
        """`texts` are the values, each after the name of its secret."""
        credentials, others = _split_inner_values(texts)
        texts = [*credentials, *texts]
        each_forms = [*(forms_of(text) for _, text in texts), *map(plain_forms_of, others)]
        forms = sorted(frozenset[bytes]().union(*each_forms))
        self.forms = tuple(forms)
        short = {word for _, text in texts if is_short(text) for word in words_of(text)}
        encoded = {form for _, text in texts if is_short(text) for form in short_base64_of(text)}
        short |= encoded
        self.words = tuple(Word(form, is_whole=form not in encoded) for form in sorted(short))
        self.all_forms = (*forms, *sorted(short))
        self.long_forms = tuple(form for form in self.all_forms if len(form) >= _SHORT)
        reaches = *(len(form) - 1 for form in forms), *(len(word) + LOOK_BEHIND for word in short)
        self.reach = max(reaches, default=0)
        #: The forms that are searched for one by one, and all others by stride, with their words.
        self.single = self.forms
        self.groups: list[tuple[int, frozenset[int], tuple[bytes, ...]]] = []
        for stride in _STRIDES:
            size = stride + _WORD - 1
            long = tuple(form for form in self.single if len(form) >= size)
            if len(long) > _MAX_SINGLE_SEARCHES:
                self.single = tuple(form for form in self.single if len(form) < size)
                words = frozenset(word for form in long for word in _words(form[:size]))
                self.groups.append((stride, words, long))
        sizes = range(1, _SHORT)
        #: These include whole words, which are open because a letter may follow.
        self.starts = frozenset(form[:size] for form in self.all_forms for size in sizes)
        self.ends = frozenset(form[-size:] for form in self.all_forms for size in sizes)
        #: The forms of values that a result must not contain, each with the name of its secret.
        self.in_results = {form: name for name, text in texts for form in result_forms_of(text)}
        #: Translates their bytes to 1, and all others to 0. Each of them then contains `run`.
        alphabet = set(b"".join(self.in_results))
        self.in_alphabet = bytes(byte in alphabet for byte in range(256))
        self.run = b"\1" * min(map(len, self.in_results), default=1)


class Masks:
    """The masks for the values that an attempt was given. Methods may be called in any thread."""

    def __init__(self, values: Mapping[str, str]) -> None:
        """`values` are those of `protocol.Invocation.secrets`."""
        self._texts = [(name, text) for name in values for text in masked_texts(name, values[name])]
        #: Length of all values. The first use of masks for long ones takes up to 0.2 s.
        self.size = sum(len(text) for _, text in self._texts)
        #: Empty until the first use. Copies share it.
        self._made: list[_FormIndex] = []
        self._is_for_data = False

    def __repr__(self) -> str:
        return f"Masks({', '.join(name for name, _ in self._texts)})"

    def for_data(self) -> Masks:
        """Returns masks for what programs read, such as JSON. They leave short values, because a
        password such as `1` or `name` is also a number or a key there."""
        other = copy.copy(self)
        other._is_for_data = True
        return other

    @property
    def forms(self) -> tuple[bytes, ...]:
        """All byte sequences that are masked, some of them only as whole words."""
        return self._index.all_forms

    @property
    def has_words(self) -> bool:
        return bool(self._words)

    @property
    def plain_reach(self) -> int:
        """Like `reach`, in data without escape sequences."""
        return self._index.reach

    @property
    def reach(self) -> int:
        """Maximum distance between a byte and another one that decides whether it is masked, in
        bytes."""
        return self.plain_reach + MAX_COLOUR_BYTES

    def context(self, data: bytes, end: int) -> bytes:
        """Returns the bytes before `end` that can decide whether later ones are masked."""
        before = data[max(0, end - self.reach) : end]
        return before if ESCAPE in before else before[max(0, len(before) - self.plain_reach) :]

    @property
    def _index(self) -> _FormIndex:
        # Without a lock, for which the event loop would wait. Two threads may do the same work.
        if not self._made:
            self._made.append(_FormIndex(self._texts))
        return self._made[0]

    @property
    def _words(self) -> tuple[Word, ...]:
        return () if self._is_for_data else self._index.words

    def is_needed(self, data: bytes) -> bool:
        """Returns True if `data` contains a form."""
        return self._has_form(data) or (ESCAPE in data and self._has_form(Coloured(data).plain))

    def _has_form(self, data: bytes) -> bool:
        is_found = any(form in data for form in self._candidates(data))
        return is_found or any(word.mask(data) != data for word in self._words)

    def mask(self, data: bytes, *, cut_before: bool = False, cut_after: bool = False) -> bytes:
        """Returns `data` with masks. `cut_before`, `cut_after`: bytes of the stream are missing
        directly before or after `data`."""
        masked, words = [self._mask_forms(data, cut_before, cut_after)], self._words
        if ESCAPE in data:
            coloured = Coloured(data)
            if self._has_form(plain := coloured.plain):
                each = [self._mask_forms(plain), *(word.mask(plain) for word in words)]
                masked.append(coloured.with_text(_combine(plain, each)))
            words = tuple(word for word in words if not word.is_like_sequence)
        return _combine(data, [*masked, *(word.mask(data) for word in words)])

    def _mask_forms(self, data: bytes, cut_before: bool = False, cut_after: bool = False) -> bytes:
        found = [form for form in self._candidates(data) if form in data]
        start = self.open_start(data) if cut_before else 0
        end = self.open_end(data) if cut_after else 0
        if not (found or start or end):
            return data
        if len(found) == 1 and not start and not end:
            (form,) = found
            if b"\n" not in form and not _may_overlap(form, data):
                return data.replace(form, b"*" * len(form))
        blanked = [_blank(form, data) for form in found]
        blanked.append(bytes(start) + data[start : len(data) - end] + bytes(end))
        whole, hidden = _to_int(data), 0
        for each in blanked:
            hidden |= _to_int(each) ^ whole  # The bytes that are 0 only in `each`.
        masks = hidden.to_bytes(len(data), "little").translate(_MASK)
        return (whole ^ hidden | _to_int(masks)).to_bytes(len(data), "little")

    def mask_text(self, text: str, *, cut_after: bool = False) -> str:
        """Returns the reason of a failure with masks. `…` stands for a part that was left out, and
        with `cut_after` the end of the text is missing."""
        data = text.encode("utf-8", "surrogatepass")
        parts = self.mask(data).split(_OMITTED)
        for index, part in enumerate(parts):
            start = self.open_start(part) if index else 0
            end = self.open_end(part) if cut_after or index < len(parts) - 1 else 0
            start, end = (size if size >= _MIN_PART_BYTES else 0 for size in (start, end))
            end = min(end, len(part) - start)
            parts[index] = b"*" * start + part[start : len(part) - end] + b"*" * end
        masked = _OMITTED.join(parts)
        return text if masked == data else masked.decode("utf-8", "replace")

    def open_end(self, data: bytes) -> int:
        """Returns how many of the last bytes may begin a form that continues after `data`."""
        size = self._open_end(data)
        if ESCAPE not in (tail := data[-self.reach :]):
            return size
        coloured = Coloured(tail)
        return max(size, coloured.size_of_end(self._open_end(coloured.plain)))

    def _open_end(self, data: bytes) -> int:
        longest = 0
        for form in self._index.long_forms:
            tail = data[-(len(form) - 1) :]
            for at in _find_all(form[:_SHORT], tail):
                if form.startswith(tail[at:]):
                    longest = max(longest, len(tail) - at)
                    break
        for size in range(min(_SHORT - 1, len(data)), longest, -1):
            if data[-size:] in self._index.starts:
                return size
        return longest

    def open_start(self, data: bytes) -> int:
        """Returns how many of the first bytes may end a form that began before `data`."""
        size = self._open_start(data)
        if ESCAPE not in (head := data[: self.reach]):
            return size
        coloured = Coloured(head)
        return max(size, coloured.size_of_start(self._open_start(coloured.plain)))

    def _open_start(self, data: bytes) -> int:
        longest = 0
        for form in self._index.long_forms:
            head = data[: len(form) - 1]
            found = [at + _SHORT for at in _find_all(form[-_SHORT:], head)]
            longest = max(longest, *(stop for stop in found if form.endswith(head[:stop])), 0)
        for size in range(min(_SHORT - 1, len(data)), longest, -1):
            if data[:size] in self._index.ends:
                return size
        return longest

    def find_secret(self, pieces: Iterable[bytes]) -> str | None:
        """Returns the name of a secret that a result contains, or None. A line of it and a
        credential in it count, too. `pieces` are the bytes of the result."""
        before = b""
        for piece in pieces:
            data = before + piece
            suspect = self._suspect_part(data)
            for form in self._candidates(suspect):
                if form in self._index.in_results and form in suspect:
                    return self._index.in_results[form]
            before = data[-self.plain_reach :] if self.plain_reach else b""
        return None

    def _suspect_part(self, data: bytes) -> bytes:
        """Returns the part of a result that can contain a form. An array of numbers has hardly any,
        and finding that out is several times faster than the search."""
        table, run = self._index.in_alphabet, self._index.run
        if run in data[:_TEXT_SAMPLE].translate(table):
            return data
        marks = data.translate(table)
        first = marks.find(run)
        return b"" if first < 0 else data[first : marks.rfind(run) + len(run)]

    def _candidates(self, data: bytes) -> tuple[bytes, ...]:
        """Returns the forms that `data` may contain."""
        found = self._index.single
        for stride, words, forms in self._index.groups:
            sample = memoryview(data)[: len(data) // _WORD * _WORD].cast("Q")[:: stride // _WORD]
            if not words.isdisjoint(sample):
                found += forms
        return found


def _split_inner_values(texts: list[tuple[str, str]]) -> tuple[list[tuple[str, str]], list[str]]:
    """Returns the values inside secrets: credentials, each after the name of its secret, and the
    other ones."""
    credentials, others = list[tuple[str, str]](), list[str]()
    for name, text in texts:
        if name.startswith(SECRETS):
            for value, is_credential in inner_values(text).items():
                if is_credential:
                    credentials.append((name, value))
                else:
                    others.append(value)
    return credentials, others


def _words(form: bytes) -> Iterable[int]:
    """Returns all words in a form, at any position, as `memoryview.cast` reads them."""
    for at in range(_WORD):
        whole = memoryview(form)[at : at + (len(form) - at) // _WORD * _WORD]
        yield from whole.cast("Q")


def _find_all(form: bytes, data: bytes) -> Iterable[int]:
    at = data.find(form)
    while at >= 0:
        yield at
        at = data.find(form, at + 1)


def _to_int(data: bytes) -> int:
    """Returns a number with these bytes, because Python combines those of numbers fast."""
    return int.from_bytes(data, "little")


def _combine(data: bytes, masked: list[bytes]) -> bytes:
    """Returns `data` with the masks of all these masked copies of it."""
    changed = [each for each in masked if each != data]
    if len(changed) < 2:
        return changed[0] if changed else data
    whole, difference = _to_int(data), 0
    for each in changed:
        difference |= _to_int(each) ^ whole
    return (whole ^ difference).to_bytes(len(data), "little")


def _blank(form: bytes, data: bytes) -> bytes:
    """Returns `data` with 0 in place of all occurrences of `form`."""
    if not _may_overlap(form, data):
        return data.replace(form, bytes(len(form)))
    blanked = bytearray(data)
    for at in _find_all(form, data):
        blanked[at : at + len(form)] = bytes(len(form))
    return bytes(blanked)


def _may_overlap(form: bytes, data: bytes) -> bool:
    """Returns False if no two occurrences of `form` overlap."""
    overlaps = _overlaps(form)
    return overlaps is None or any(each in data for each in overlaps)


@lru_cache(maxsize=256)
def _overlaps(form: bytes) -> tuple[bytes, ...] | None:
    """Returns each text of two occurrences that overlap, or None if there are many such texts."""
    found, whole = [], memoryview(form)
    at = form.find(form[:1], 1)
    while at > 0:
        if whole[at:] == whole[: len(form) - at]:
            found.append(form[:at] + form)
            if len(found) > _MAX_OVERLAPS:
                return None
        at = form.find(form[:1], at + 1)
    return tuple(found)
