"""Masks short values where they are whole words. Within other words they occur by chance."""

from __future__ import annotations

import re

#: How many bytes before a word decide whether it is whole.
LOOK_BEHIND = 3
#: What may come before a word although it ends with a letter or digit: an escape in a quoted text
#: or a URL, and an option, as in `mysql -pPASSWORD`.
_BEFORE = (rb"\\[nrt]", rb"%[0-9A-Fa-f]{2}", rb"[ '\"]-[A-Za-z]")
#: Matches the words that can also be a part of an escape sequence.
_LIKE_SEQUENCE = re.compile(rb"[\[\]0-9;?]*[A-Za-z]?")
_STARS = bytes(byte if byte in b"\r\n" else ord("*") for byte in range(256))


class Word:
    def __init__(self, form: bytes, is_whole: bool = True) -> None:
        """Unless `is_whole`, it is also masked within other words."""
        self.form = form
        self.is_like_sequence = _LIKE_SEQUENCE.fullmatch(form) is not None
        # The pattern begins with the word, because a search for a fixed text is many times faster.
        text = pattern = re.escape(form)
        if is_whole and re.match(rb"\w", form):
            allowed = b"".join(b"|(?<=%s%s)" % (each, text) for each in _BEFORE)
            pattern += rb"(?:(?<!\w%s)%s)" % (text, allowed)
        if is_whole and re.match(rb"\w", form[-1:]):
            pattern += rb"(?!\w)"
        self._pattern = re.compile(pattern)

    def mask(self, data: bytes) -> bytes:
        return self._pattern.sub(self.form.translate(_STARS), data) if self.form in data else data
