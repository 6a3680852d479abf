"""Names the web pages that kernels and terminals serve.

A name contains the run and the port, so any server can open the page when its gateway is asked for
it. All pages share an origin, so the name ends with a MAC, which other pages can't guess.
"""

from __future__ import annotations

import hmac
import re

from grampus.domain.service import OPENED_PORT

KERNEL_PAGE = f"{OPENED_PORT}kernel-"
#: The CLI's relay adds this header to the first request of a connection. It has the local port at
#: which the browser reaches pages. Scripts can't set a header that begins with `Sec-`.
RELAY_HEADER = b"sec-grampus-pages"
_NAME = re.compile(rf"{KERNEL_PAGE}([a-z2-7]+)-([0-9]{{1,5}})-[0-9a-f]+")


def page_name(key: bytes, run: str, port: int) -> str:
    """`key` is the `auth.endpoints.endpoint_key`."""
    mac = hmac.digest(key, f"page {run} {port}".encode(), "sha256")
    return f"{KERNEL_PAGE}{run}-{port}-{mac[:12].hex()}"


def read_page_name(key: bytes, name: str) -> tuple[str, int] | None:
    """Returns the run and the port, or None if `page_name` hasn't made this name."""
    found = _NAME.fullmatch(name)
    if found is None:
        return None
    run, port = found[1], int(found[2])
    return (run, port) if hmac.compare_digest(name, page_name(key, run, port)) else None
