"""Finds the servers and the credential that a worker has given to an attempt."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from pathlib import Path

from grampus.http_client.address import Address
from grampus.tasks.cell_secrets import is_in_cell


def attempt_addresses(environ: Mapping[str, str] = os.environ) -> list[Address]:
    """Returns the servers, or none if this process is not part of an attempt with a credential."""
    credential, authority = environ.get("GRAMPUS_API_CREDENTIAL"), environ.get("GRAMPUS_CA")
    urls = environ.get("GRAMPUS_API", "").split(",") if credential else []
    return [Address(url, credential, Path(authority) if authority else None) for url in urls if url]


def cell_addresses(found: Sequence[Address], *, is_chosen: bool) -> list[Address]:
    """Returns the addresses that a client in a cell uses in place of those that it has `found`.
    There are none if it has a token, or if other servers were chosen."""
    if not is_in_cell() or any(each.token for each in found):
        return []
    own = attempt_addresses()
    if is_chosen and {each.url for each in found}.isdisjoint(each.url for each in own):
        return []
    return own
