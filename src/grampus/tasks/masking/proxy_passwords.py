"""Finds the passwords of the proxies that a worker passes on to all its tasks.

They aren't secrets of an attempt, so they change nothing about how it runs or what is kept of it.
They are only masked where its output is shown: in logs, reasons of failures and outputs of cells.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from urllib.parse import unquote

from grampus.domain.secrets.secret import SECRETS
from grampus.system.http_proxy import proxy_variables


def proxy_passwords(environ: Mapping[str, str]) -> dict[str, str]:
    """Returns values for `Masks`."""
    texts = list[str]()
    for url in proxy_variables(environ).values():
        # A URL parser would end the password at a "#", "/" or "?".
        login = re.sub(r"^\w+://", "", url.strip()).rpartition("@")[0]
        if password := login.partition(":")[2]:
            texts += password, unquote(password)
    return {f"{SECRETS}proxy {number}": text for number, text in enumerate(dict.fromkeys(texts))}
