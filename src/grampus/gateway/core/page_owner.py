"""Keeps a browser in the pages of one owner at a time.

All pages of kernels share an origin, so their scripts could use each other's cookies and read each
other's storage. A page therefore also needs a cookie that names its owner, and a browser has only
one of those. Changing it clears the storage.
"""

from __future__ import annotations

import hmac
from typing import NamedTuple

from msgspec.structs import replace

from grampus.gateway.core.answers import Answer
from grampus.gateway.core.credentials import COOKIE_PREFIX, Keys, parse_cookies
from grampus.gateway.core.request import Request

_LIFE_S = 365 * 24 * 3600
_WARNING = (
    "This browser has shown another person's pages, and pages that are open at the same time can"
    " read each other's data. Close those tabs before you continue, or use a private window."
)


class OwnerCookie(NamedTuple):
    owner: str
    name: str
    #: A MAC, so that a script can't set the cookie for another owner.
    value: str

    @classmethod
    def of(cls, keys: Keys, owner: str) -> OwnerCookie:
        mac = hmac.digest(keys.gateway, f"pages of {owner}".encode(), "sha256")
        return cls(owner, f"{COOKIE_PREFIX}pages-{keys.cluster}", mac[:16].hex())

    def is_in(self, cookies: str) -> bool:
        """It has to be the only one, because a script can add another with a longer path."""
        return self._values(cookies) == {self.value}

    def ask_before_change(self, request: Request) -> Answer | None:
        """Anybody can send a link to their own page, so the visitor has to agree. Programs send no
        `Sec-Fetch-Site`, and aren't asked."""
        others = self._values(request.headers.cookies) - {self.value}
        if not others or request.headers.fetch_site in ("", "same-origin"):
            return None
        link = request.target.decode("latin-1"), "Continue"
        return Answer(409, f"This page belongs to {self.owner}", (_WARNING,), links=(link,))

    def add_to(self, answer: Answer, cookies: str, *, is_secure: bool) -> Answer:
        flags = f"Path=/; HttpOnly; SameSite=Lax{'; Secure' if is_secure else ''}"
        added = [("Set-Cookie", f"{self.name}={self.value}; Max-Age={_LIFE_S}; {flags}")]
        if not self.is_in(cookies):
            added.append(("Clear-Site-Data", '"storage"'))
        return replace(answer, headers=(*answer.headers, *added))

    def _values(self, cookies: str) -> set[str]:
        return {value for name, value in parse_cookies(cookies) if name == self.name}
