"""Looks up a header for code that runs on every request.

Starlette's `Headers` takes several times as long, above all for a header that is missing.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any


def header_of(message: Mapping[str, Any], name: bytes) -> str:
    """Returns the first such header of a scope or a response, or "". `name` is in lower case."""
    for found, value in message["headers"]:
        if found == name:
            return str(value, "latin-1")
    return ""
