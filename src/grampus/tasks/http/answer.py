"""Decodes the body of a response as a JSON value, text or bytes.

The declared type decides, so that one address always gives the same kind of value. No character is
ever replaced: a body that is not in its declared charset stays bytes.
"""

from __future__ import annotations

import gzip
import io
import json
import math
import re
import zlib
from contextlib import suppress
from email.message import Message
from typing import Any

from grampus.system.text_files import encoding_of

#: Media types that are text. Any other type is text too if it names a charset.
_TEXT = re.compile(
    r"text/.*|.*\+(json|xml|yaml)|application/(x-)?(csv|ecmascript|graphql|javascript|json"
    r"|json-lines|json-seq|jsonl|jsonlines|ndjson|pem-certificate-chain|pem-file|sh|sql|tex|toml"
    r"|www-form-urlencoded|xml|xml-dtd|yaml)"
)
#: Bytes that no text contains ("binary data byte" of WHATWG MIME Sniffing). They decide when no
#: type is declared.
_BINARY = re.compile(rb"[\x00-\x08\x0b\x0e-\x1a\x1c-\x1f]")
_JSON_ESCAPES = re.compile(r'(\\u[0-9A-Fa-f]{4}|\\["\\/bfnrt])+')
#: Browsers read these labels as windows-1252, and so servers send that under them.
_LATIN_1 = ("iso-8859-1", "latin1", "latin-1")


def decode_body(content: bytes, declared: str) -> tuple[Any, str | None]:
    """Returns the value of a body, and a message if the body does not have the declared type, else
    None. `declared`: the header Content-Type, or ""."""
    header = Message()
    header["Content-Type"] = declared
    kind = header.get_content_type() if declared else ""
    charset = header.get_content_charset()
    if not kind:
        text = None if _BINARY.search(content) else _decode(content, None)
        return (content if text is None else text), None
    if charset is None and not _TEXT.fullmatch(kind):
        return content, None
    if kind == "application/json" or kind.endswith("+json"):
        # Many servers declare JSON for a body that is none. Then it is text.
        with suppress(ValueError, RecursionError):
            return _json(content), None
        if charset is not None and (text := _decode(content, charset)) is not None:
            with suppress(ValueError, RecursionError):
                return _json(text), None
    text = _decode(content, charset)
    if text is None:
        return content, f"it should be {kind} in {charset or 'utf-8'}, but is not"
    return text, None


def has_text(content: bytes, declared: str, text: str) -> bool:
    """Searches the body as it was sent. JSON may spell `é` as an escape, so it is also searched
    without those."""
    header = Message()
    header["Content-Type"] = declared
    body = _decode(content, header.get_content_charset())
    if body is None:
        return text.encode() in content
    return text in body or text in _JSON_ESCAPES.sub(_unescape, body)


def _unescape(escapes: re.Match[str]) -> str:
    return str(json.loads(f'"{escapes[0]}"'))


def decompress(content: bytes, packing: str, limit: int) -> bytes:
    """Returns the decompressed content, at most `limit` bytes. `packing`: one Content-Encoding.
    Raises ValueError if the content is damaged, or the encoding is not supported."""
    if not content:
        return content
    match packing:
        case "gzip" | "x-gzip":
            try:
                return gzip.GzipFile(fileobj=io.BytesIO(content)).read(limit)
            except (EOFError, OSError, zlib.error) as error:
                raise ValueError(f"the response is not valid gzip: {error}") from None
        case "deflate":
            # The header of zlib is required, but many servers leave it out.
            for bits in (zlib.MAX_WBITS, -zlib.MAX_WBITS):
                reader = zlib.decompressobj(bits)
                with suppress(zlib.error):
                    found = reader.decompress(content, limit)
                    if reader.eof or len(found) == limit:
                        return found
            raise ValueError("the response is not valid deflate")
        case "br" | "compress" | "x-compress" | "zstd":
            advice = "send the header `Accept-Encoding: gzip`"
            raise ValueError(
                f"the response is compressed as {packing}, which is not supported: {advice}"
            )
    return content


def excerpt(content: bytes, declared: str, limit: int) -> str:
    """Returns the beginning of a body, for messages."""
    value, _ = decode_body(content, declared)
    if isinstance(value, bytes):
        return f"{len(content):,} bytes of {declared or 'no declared type'}"
    text = value if isinstance(value, str) else content[: 4 * limit].decode("utf-8", "replace")
    return text[:limit]


def _decode(content: bytes, charset: str | None) -> str | None:
    """Returns the text, or None if it is neither in `charset` nor in UTF-8, which most servers send
    when they declare a wrong charset."""
    marked = encoding_of(content, needs_mark=True)
    meant = "windows-1252" if charset in _LATIN_1 else None
    for name in filter(None, (None if marked == "utf-8" else marked, meant, charset, "utf-8")):
        try:
            return content.decode(name)
        except (LookupError, ValueError):
            continue
    return None


def _json(content: bytes | str) -> Any:
    """Parses JSON. Accepts integers of any length, and a byte-order mark. Bytes have to be UTF-8,
    as JSON requires, whatever charset is declared."""
    return json.loads(content, parse_constant=_refuse, parse_float=_finite)


def _refuse(name: str) -> None:
    raise ValueError(f"{name} is not JSON")


def _finite(digits: str) -> float:
    number = float(digits)
    if math.isinf(number):
        raise ValueError(f"{digits} is larger than any float")
    return number
