"""The forms in which the value of a secret can appear in the output of a task.

These are the text itself, each of its lines, all lines joined, and each of them as it is written in
JSON, in Python's `repr` of text and of bytes, in URLs, in base64, by shells, in SQL, CSV and XML.
JSON and `repr` are also combined with the quoted forms: the reason of a failure and the cells of a
notebook are JSON, and may quote the `repr` of a value. JSON allows several escapes for one
character; the forms are those of the common libraries.

The base64 form of a text depends on how many bytes come before it, so there are three
(*alignments*). Their first and last characters also depend on the neighbours of the text, and are
not part of the form: at most 4 bits of the value stay visible there.
"""

from __future__ import annotations

import base64
import html
import json
import re
from collections.abc import Callable, Iterable, Iterator
from urllib.parse import quote, quote_plus

from grampus.domain.secrets.secret import (
    is_line_searched_in_results,
    is_searched_in_results,
    join_body,
)

#: Shorter forms are searched for only as whole words, because they also occur by chance.
MIN_FORM_BYTES = 8
#: The base64 of a value of five bytes has this many characters. Fewer occur by chance.
_MIN_BASE64_BYTES = 6
#: Programs break base64 into lines of 76 (base64, MIME) or 64 characters (OpenSSL, PEM).
_BASE64_LINES = (76, 64)
#: Values up to this size, in bytes, are also found where a line of base64 ends inside of them.
_MAX_WRAPPED_BYTES = 256
#: What bash escapes between double quotes (`export -p`), and outside of quotes (`printf %q`).
_SHELL_SPECIAL = re.compile(r"""["$`\\]"""), re.compile(r"""[ !"$&'()*,;<>?[\\\]^`{|}]|^[#~]""")
#: Characters that programs leave as they are in URLs, besides letters, digits and `_.-~`.
_SAFE_IN_URLS = (
    "",  # Most programs, for a single value.
    "/",  # `quote` of Python.
)
#: The same for a value of a single line, which is what people put into URLs.
_SAFE_IN_URLS_OF_LINES = (
    *_SAFE_IN_URLS,
    "!*'()",  # `encodeURIComponent` of JavaScript.
    "!#$&'()*+,/:;=?@",  # `encodeURI`.
    "!#$%&'()*+,/:;=?@[]",  # requests, for a whole URL.
    # httpx and browsers: in a path, in a query, in a password. Browsers encode `'` in a query.
    "!$%&'()*+,/:;=@[\\]^|",
    "!$%&'()*+,/:;=?@[\\]^`{|}",
    "!$%&()*+,/:;=?@[\\]^`{|}",
    "!$%&'()*+,",
)
#: Matches an escape in the JSON that Python writes, or a character that .NET escapes too.
_JSON_SPECIAL = re.compile(r"\\u[0-9a-f]{4}|\\.|[<>&'+`]")
#: JSON of other languages: whether it is ASCII, and what it writes differently from Python.
_JSON_DIALECTS: tuple[tuple[bool, dict[str, str | int | None]], ...] = (
    (True, {"/": "\\/"}),  # PHP
    (False, {"/": "\\/"}),  # PHP with JSON_UNESCAPED_UNICODE, Swift
    (False, {each: f"\\u{ord(each):04x}" for each in "<>&"}),  # Go, Rails
    (False, {each: f"\\u{ord(each):04x}" for each in "<>&='"}),  # Gson
)
#: What .NET writes differently. It also has upper case digits in all other escapes.
_DOTNET_JSON = {each: f"\\u{ord(each):04X}" for each in "<>&'+`"} | {'\\"': "\\u0022"}


def forms_of(text: str) -> frozenset[bytes]:
    """Returns all forms of a value and of its lines."""
    return whole_forms_of(text) | _part_forms(text, lambda line: True)


def words_of(text: str) -> frozenset[bytes]:
    """Returns the forms of a short value, which count only as whole words."""
    written = _written(text.strip(), _SAFE_IN_URLS_OF_LINES)
    return frozenset(filter(None, written))


def short_base64_of(text: str) -> frozenset[bytes]:
    """Returns the base64 of a short value, as in the Basic header that `curl -v` prints."""
    data = text.strip().encode("utf-8", "surrogatepass")
    forms = (_base64(data, before) for before in range(3))
    return frozenset(form for form in forms if len(form) >= _MIN_BASE64_BYTES)


def plain_forms_of(text: str) -> frozenset[bytes]:
    """Returns a value and its lines as they are, and as JSON and Python quote them. Each form costs
    a search, so these few are for values that are probably no credentials."""
    parts = {text, *map(str.strip, text.splitlines())}
    written = parts.union(*map(_quoted, parts))
    forms = (each.encode("utf-8", "surrogatepass") for each in written)
    return frozenset(form for form in forms if len(form) >= MIN_FORM_BYTES)


def result_forms_of(text: str) -> frozenset[bytes]:
    """Returns those of `forms_of` that the result of a task may not contain."""
    whole = whole_forms_of(text) if is_searched_in_results(text) else frozenset[bytes]()
    return whole | _part_forms(text, is_line_searched_in_results)


def _part_forms(text: str, is_searched: Callable[[str], bool]) -> frozenset[bytes]:
    """Returns the forms of the lines that `is_searched` selects, and of all lines joined."""
    lines = text.strip().splitlines()
    if len(lines) < 2:
        return frozenset()
    parts = {line.strip() for line in (*lines, join_body(text))}
    forms = (form for part in parts if is_searched(part) for form in _forms(part, _SAFE_IN_URLS))
    return frozenset(form for form in forms if len(form) >= MIN_FORM_BYTES)


def whole_forms_of(text: str) -> frozenset[bytes]:
    """Returns the forms of the whole value."""
    text = text.strip()
    safe = _SAFE_IN_URLS if "\n" in text else _SAFE_IN_URLS_OF_LINES
    forms = *_forms(text, safe), *_base64_lines(text), *_wrapped_base64(text)
    return frozenset(form for form in forms if len(form) >= MIN_FORM_BYTES)


def _forms(text: str, safe_in_urls: Iterable[str]) -> Iterator[bytes]:
    data = text.encode("utf-8", "surrogatepass")
    if len(data) < MIN_FORM_BYTES:
        return
    yield from _written(text, safe_in_urls)
    for before in range(3):
        encoded = _base64(data, before)
        yield encoded
        yield encoded.replace(b"+", b"-").replace(b"/", b"_")


def _written(text: str, safe_in_urls: Iterable[str]) -> Iterator[bytes]:
    data = text.encode("utf-8", "surrogatepass")
    yield data
    if "\n" in text:
        yield data.replace(b"\r\n", b"\n").replace(b"\n", b"\r\n")  # As a terminal prints it.
    once = _quoted(text).union(_foreign_json(text), _escaped(text))
    for written in once.union(*map(_quoted, once - {text})):
        yield written.encode("utf-8", "surrogatepass")
    for safe in safe_in_urls:
        yield quote(data, safe).encode()
    yield quote_plus(data).encode()


def _quoted(text: str) -> set[str]:
    """Returns a text as JSON and Python write it between their quotes, alone or in a longer text.
    Python chooses the quotes, and the characters that it escapes, by the quotes in the whole
    text."""
    found = {json.dumps(text)[1:-1], json.dumps(text, ensure_ascii=False)[1:-1]}
    for write in (repr, ascii, _as_bytes):
        found.add(write(text)[1:-1])
        found.add(write(f"\"'{text}")[4:-1])  # Between single quotes, with `\\'`.
    return found


def _escaped(text: str) -> Iterator[str]:
    """Yields a line as shells (`set -x`), `shlex.quote`, SQL, CSV, HTML and XML write it."""
    if "\n" in text:
        return  # Each of its lines has these forms.
    for single_quote in ("'\\''", "'\"'\"'", "''"):
        yield text.replace("'", single_quote)
    yield text.replace('"', '""')
    for special in _SHELL_SPECIAL:
        yield special.sub(r"\\\g<0>", text)
    if not text.isascii():  # As bash writes it without a UTF-8 locale.
        data = text.replace("\\", "\\\\").replace("'", "\\'").encode("utf-8", "surrogatepass")
        yield "".join(chr(byte) if byte < 128 else f"\\{byte:o}" for byte in data)
    yield html.escape(text, quote=False)
    for apostrophe in ("&#x27;", "&#39;", "&apos;", "'"):
        yield html.escape(text).replace("&#x27;", apostrophe)


def _as_bytes(text: str) -> str:
    """Returns the `repr` of the text in UTF-8, without the `b`."""
    return repr(text.encode("utf-8", "surrogatepass"))[1:]


def _foreign_json(text: str) -> Iterator[str]:
    """Yields a text as other languages than Python write it in JSON, between the quotes."""
    for is_ascii, escapes in _JSON_DIALECTS:
        yield json.dumps(text, ensure_ascii=is_ascii)[1:-1].translate(str.maketrans(escapes))
    yield _JSON_SPECIAL.sub(lambda found: _in_dotnet(found[0]), json.dumps(text)[1:-1])


def _in_dotnet(special: str) -> str:
    if special.startswith("\\u"):
        return f"\\u{special[2:].upper()}"
    return _DOTNET_JSON.get(special, special)


def _base64_lines(text: str) -> Iterator[bytes]:
    """Yields the lines of a text that a program has encoded without anything before it."""
    encoded = _base64(text.encode("utf-8", "surrogatepass"), 0)
    for width in _BASE64_LINES:
        if len(encoded) > width:
            yield from (encoded[at : at + width] for at in range(0, len(encoded), width))


def _wrapped_base64(text: str) -> Iterator[bytes]:
    """Yields a short text as the command `base64` writes it after any other text, such as a user
    name, with line ends inside."""
    data, width = text.encode("utf-8", "surrogatepass"), _BASE64_LINES[0]
    if not MIN_FORM_BYTES <= len(data) <= _MAX_WRAPPED_BYTES:
        return
    for before in range(width * 6 // 8):
        encoded, room = _base64(data, before), width + (-before * 8 // 6)
        if 0 < room < len(encoded):
            rest = (encoded[at : at + width] for at in range(room, len(encoded), width))
            yield b"\n".join([encoded[:room], *rest])


def _base64(data: bytes, before: int) -> bytes:
    """Returns the characters that depend on `data` only, if `before` bytes come before it."""
    encoded = base64.b64encode(b"\0" * before + data)
    return encoded[-(-before * 8 // 6) : (before + len(data)) * 8 // 6]
