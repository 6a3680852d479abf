"""Bodies of the routes for sessions and locks."""

from __future__ import annotations

from pydantic import Field

from grampus.api.schemas.base import Answer, Request


class FirstKey(Request):
    key: str
    value: str = Field(description="Value in base64.")


class SessionRequest(Request):
    """Opens a session. A repeated request with the same random `instance` returns the same one."""

    name: str = Field(description="Name for display: at most 128 bytes, without `/`.")
    ttl: int = Field(
        default=10_000,
        description="Time to live in ms. The session ends if no keep-alive is confirmed for this"
        " time.",
    )
    instance: str | None = Field(default=None, min_length=16, max_length=128)
    put: FirstKey | None = Field(
        default=None,
        description="An ephemeral key of the new session, written in the same commit. If it is"
        " refused, no session is opened. A repeated request doesn't write it again.",
    )


class SessionAnswer(Answer):
    session: int = Field(description="ID of the session.")
    ttl: int


class LockAnswer(Answer):
    """`token` increases with every holder. Send it along to the resource that the lock protects."""

    held: bool = Field(description="False if the session waits for the lock: repeat the request.")
    token: int | None = Field(description="Fencing token; null until the lock is held.")
