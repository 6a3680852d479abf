"""Puts a key with a lifetime, which is a session of its own that nobody keeps alive.

All puts of one key with one lifetime share that session, so refreshing a key leaves nothing behind.
"""

from __future__ import annotations

import hashlib
import time
from collections.abc import Callable
from contextlib import suppress

from grampus.domain.cluster.session_deadline import LIFETIME_INSTANCE
from grampus.errors import GrampusError, OutcomeUnknown, SessionUnknown, UsageError
from grampus.http_client.transport import Transport
from grampus.sdk.sessions import SESSIONS, open_session

#: The session of an earlier put may be ending just now. The next try gets a new one.
MAX_TRIES, PAUSE_S = 5, 0.1
#: The servers' limit for any session.
MAX_TTL_S = 3600


def put_with_ttl(transport: Transport, key: str, ttl: float, write: Callable[[int], int]) -> int:
    """`write` puts the key into a session, and returns the revision."""
    if not isinstance(ttl, int | float) or not 1 <= ttl <= MAX_TTL_S:
        raise UsageError(f"a key's ttl is a number of seconds from 1 to {MAX_TTL_S}, not {ttl!r}")
    ttl_ms = round(ttl * 1000)
    instance = LIFETIME_INSTANCE + hashlib.sha256(f"{ttl_ms} {key}".encode()).hexdigest()
    for _ in range(MAX_TRIES):
        with suppress(SessionUnknown):
            session = open_session(transport, "key-with-ttl", ttl_ms, instance)
            revision = write(session)
            # Only now: a put whose condition fails must not prolong somebody else's key.
            _restart_time(transport, key, session)
            return revision
        time.sleep(PAUSE_S)
    raise SessionUnknown(f"{key} expired before its write was confirmed: use a longer ttl")


def _restart_time(transport: Transport, key: str, session: int) -> None:
    try:
        transport.request("POST", f"{SESSIONS}/{session}/keep-alive", is_write=False)
    except SessionUnknown:
        raise
    except GrampusError as error:
        raise OutcomeUnknown(
            f"{key} was written, but may expire early, so put it again: {error}"
        ) from error
