"""Makes and checks the codes and logins of browsers. Times and random bytes are arguments.

A code gives a browser a login without showing it the API token. A login has two halves, and each
request needs both: a cookie, which scripts cannot read, and the value of a header, which a browser
adds for no other site and no other port.

The halves are `ID.EXPIRY.MAC`, a code is `ID.START.EXPIRY.MAC`, with times in wall ms. The keys of
the MACs are derived from the API token, which all servers of a cluster share. So each server checks
them by itself, even without a majority, and they end when the API token changes.

The link to a service has a code `SERVICE~ID.START.EXPIRY.MAC`, for which a gateway gives a cookie.
Both are signed with keys of that service, so they are valid for no other one and not for the API.
"""

from __future__ import annotations

import base64
import hmac
from collections.abc import Iterable

from msgspec import Struct

#: How long a code is valid, in ms: a code for a browser that is opened immediately, and the code
#: that a node prints when it starts.
CODE_LIFE_MS = 60_000
PRINTED_CODE_LIFE_MS = 600_000
#: How long a login is valid, in ms.
LOGIN_LIFE_MS = 7 * 86_400_000
#: Once there are users, logins are rows of the ledger. While none can be stored, the node's token
#: gives a signed one, so that an admin can look at the outage. It can't be revoked, so it's short.
OUTAGE_LOGIN_LIFE_MS = 3_600_000
OUTAGE_LOGIN = "outage~"
#: Number of random bytes for the ID of a code or a login.
ID_BYTES = 12
#: Maximum number of used codes that are remembered until they expire.
MAX_USED_CODES = 1024

INVALID = "the code has been used or has expired: run `grampus console` again"
USED = (
    "the code has already been used: run `grampus console` again. If you have not used it, another"
    " user of the machine where it was made may have read it and be logged in"
)
FOR_A_SERVICE = "the code is that of a link to a service: run `grampus console` to log in here"
TOO_MANY = "too many codes were used in the last minutes: paste the API token, or try again later"


class Login(Struct, frozen=True):
    """The two halves of a new login, and the wall time in ms at which it expires."""

    cookie: str
    header: str
    expires: int


def make_code(token: str, now: int, random: bytes, life: int = CODE_LIFE_MS) -> str:
    """Returns a code that is valid for `life` ms at servers with this API token."""
    return _sign(_key(token, "code"), f"{_text(random)}.{now}.{now + life}")


def make_service_code(token: str, service: str, now: int, random: bytes, life: int) -> str:
    """Returns a code that is valid for `life` ms, at gateways and for this service only."""
    content = f"{_text(random)}.{now}.{now + life}"
    return f"{service}~{_sign(_service_key(_key(token, 'code'), service), content)}"


def service_of_code(code: str) -> str:
    """Returns the service that a code names; "" for a code of the console. Does not check it."""
    return code.rpartition("~")[0]


def console_cookie_key(token: str) -> bytes:
    """Returns the key of the cookies, with which a gateway recognizes a browser that is logged in
    to the console. Headers are signed with another key, so this one gives no access to the API."""
    return _key(token, "cookie")


def gateway_cookie_key(token: str) -> bytes:
    """Returns the key from which gateways derive the key of each service's cookies."""
    return _key(token, "gateway")


def workbench_page_key(key: bytes) -> str:
    """Returns the key by which the Workbench recognizes its own page. It opens nothing without a
    cookie. `key` is the `gateway_cookie_key`."""
    return _text(hmac.digest(key, b"workbench page", "sha256"))


def make_service_cookie(key: bytes, service: str, now: int, random: bytes) -> str:
    """Returns a cookie that opens one service for LOGIN_LIFE_MS. `key` is the
    `gateway_cookie_key`."""
    return _sign(_service_key(key, service), f"{_text(random)}.{now + LOGIN_LIFE_MS}")


def read_service_cookie(key: bytes, service: str, cookie: str, now: int) -> str | None:
    """Returns the ID of the login if the cookie is valid for this service, or None."""
    return read_cookie(_service_key(key, service), cookie, now)


def read_cookie(key: bytes, cookie: str, now: int) -> str | None:
    """Returns the ID of the login to which a valid cookie belongs, or None."""
    content = _verify(key, cookie)
    return None if content is None or _expiry(content) <= now else content.partition(".")[0]


class LoginChecker:
    """Checker of codes and logins at one server. It also makes logins."""

    def __init__(self, token: str, started: int) -> None:
        """`token` is the API token of the server. `started` is the wall time in ms: codes that are
        older are refused, because it is unknown whether they were used."""
        self.change_token(token)
        # The times in codes can be those of the header `Date`, which has whole seconds.
        self._started = started // 1000 * 1000
        #: IDs of used codes with their expiry.
        self._used: dict[str, int] = {}

    def change_token(self, token: str) -> None:
        """Takes a new API token, which ends all codes and logins of the previous one."""
        self._token = token.encode()
        self._code_key = _key(token, "code")
        self._cookie_key = _key(token, "cookie")
        self._header_key = _key(token, "header")
        #: See `auth.oidc`.
        self.flow_key = _key(token, "flow")

    def is_token(self, text: str) -> bool:
        """Returns True if `text` is the API token. Takes the same time for each text."""
        return hmac.compare_digest(_bytes(text), self._token)

    def make_service_code(self, service: str, now: int, random: bytes, life: int) -> str:
        return make_service_code(self._token.decode(), service, now, random, life)

    def use_code(self, code: str, now: int) -> str:
        """Marks a code of the console as used. Returns "", or why the code gives no login."""
        if self._verify_service_code(code) is not None:
            return FOR_A_SERVICE
        return self._use(_verify(self._code_key, code), now)

    def use_gateway_code(self, code: str, now: int) -> str:
        """Marks a code that a gateway has received as used. Returns "", or why the code gives no
        login. It is only valid for the service that it names."""
        return self._use(self._verify_service_code(code), now)

    def _verify_service_code(self, code: str) -> str | None:
        service, _, signed = code.rpartition("~")
        return _verify(_service_key(self._code_key, service), signed) if service else None

    def _use(self, content: str | None, now: int) -> str:
        # Without the upper limit, a code of a time when the clock was wrong would stay valid.
        if content is None or not now < _expiry(content) <= now + PRINTED_CODE_LIFE_MS:
            return INVALID
        # With `now` before `started`, the clock was set back, and the two times are not comparable.
        if int(content.split(".")[1]) < self._started <= now:
            return INVALID
        self._used = {used: expiry for used, expiry in self._used.items() if expiry > now}
        if content in self._used:
            return USED
        if len(self._used) >= MAX_USED_CODES:
            return TOO_MANY
        self._used[content] = _expiry(content)
        return ""

    def make_login(self, now: int, random: bytes, *, is_for_outage: bool = False) -> Login:
        expires = now + (OUTAGE_LOGIN_LIFE_MS if is_for_outage else LOGIN_LIFE_MS)
        content = f"{OUTAGE_LOGIN if is_for_outage else ''}{_text(random)}.{expires}"
        return Login(_sign(self._cookie_key, content), _sign(self._header_key, content), expires)

    def is_login(self, header: str, cookies: Iterable[str], now: int) -> bool:
        """Returns True if `header` is a half of a valid login and one of `cookies` is its other
        half. There can be several cookies, because other ports of the host can set them too."""
        content = _verify(self._header_key, header)
        if content is None or _expiry(content) <= now:
            return False
        other_half = _bytes(_sign(self._cookie_key, content))
        return any(hmac.compare_digest(_bytes(cookie), other_half) for cookie in cookies)


def _key(token: str, purpose: str) -> bytes:
    """Returns the key for one purpose. The keys differ, so that one half of a login is not valid as
    the other half or as a code."""
    return hmac.digest(token.encode(), f"grampus console {purpose}".encode(), "sha256")


def _service_key(key: bytes, service: str) -> bytes:
    """Returns the key for one service. No signed content has a space, so no MAC reveals it."""
    return hmac.digest(key, _bytes(f"service {service}"), "sha256")


def _expiry(content: str) -> int:
    """Returns the wall time in ms at which a code or login expires. `content` was verified, so it
    has the right form."""
    return int(content.rpartition(".")[2])


def _sign(key: bytes, content: str) -> str:
    return f"{content}.{_text(hmac.digest(key, _bytes(content), 'sha256'))}"


def _verify(key: bytes, text: str) -> str | None:
    """Returns the content of a signed text, or None if the text was not signed with this key."""
    content = text.rpartition(".")[0]
    return content if hmac.compare_digest(_bytes(text), _bytes(_sign(key, content))) else None


def _bytes(text: str) -> bytes:
    """Encodes any text, even one with lone surrogates, which JSON may contain."""
    return text.encode("utf-8", "surrogatepass")


def _text(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()
