"""Tells a client which parts of its request had no effect. `RequestGuard` adds the headers."""

from __future__ import annotations

from starlette.types import Scope

WARNING = "Grampus-Warning"
#: Proxies limit the size of a response's headers, often to 4 KiB.
MAX_WARNINGS, _MAX_BYTES = 5, 400
_SCOPE_KEY = "grampus.warnings"


def add_warning(scope: Scope, text: str) -> None:
    texts = scope.setdefault(_SCOPE_KEY, [])
    if len(texts) < MAX_WARNINGS and text not in texts:
        texts.append(text)


def warning_headers(scope: Scope) -> list[tuple[bytes, bytes]]:
    return [
        (WARNING.lower().encode(), text.encode("unicode_escape")[:_MAX_BYTES].strip())
        for text in scope.get(_SCOPE_KEY, ())
    ]
