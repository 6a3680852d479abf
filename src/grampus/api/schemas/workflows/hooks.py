"""Bodies of the routes for webhooks and published events."""

from __future__ import annotations

from typing import Any, Literal

from pydantic import Field

from grampus.api.schemas.base import Answer, Request, Time

Scheme = Literal["token", "github", "standard", "stripe", "slack"]


class HookRequest(Request):
    """Creates a webhook, or gives it a new token or secret."""

    scheme: Scheme = Field(
        "token",
        description="How requests prove that they may publish. `token`: `Authorization: Bearer`,"
        " the password of `Basic`, or `?token=`. `github`, `stripe`, `slack`: the signature of that"
        " service. `standard`: a signature of Standard Webhooks.",
    )
    secret: str | None = Field(
        None,
        max_length=64,
        description="Name of the secret that signs. Without it, a new one is created. For `stripe`"
        " and `slack`, store theirs under the name in the response's `secret`.",
    )


class HookAnswer(Answer):
    name: str = Field(examples=["orders"])
    topic: str = Field(description="Topic of its events.", examples=["hook/orders"])
    path: str = Field(description="Where events are sent.", examples=["/api/v1/hooks/orders"])
    scheme: Scheme
    secret: str = Field(description="Name of the secret that signs; empty for a token.")
    created: Time
    author: str
    received: Time | None = Field(description="When the newest event came.")
    events: int = Field(description="Number of events that have come.")
    refused: int = Field(description="Number of requests that were refused.")
    refused_at: Time | None = Field(description="When the newest of them came.")
    refusal: str = Field(description="Why it was refused; empty if there is none.")
    workflows: list[str] = Field(description="Workflows that its events start.")


class HookList(Answer):
    items: list[HookAnswer]


class HookSaved(HookAnswer):
    token: str | None = Field(
        description="The token of the hook. Only this response contains it. Null if it signs."
    )
    value: str | None = Field(
        description="The new secret, for the service that signs. Only this response contains it."
        " Null for a token, for a secret that existed, and for `stripe` and `slack`."
    )
    is_new: bool = Field(description="False if the hook existed, and was changed.")


class ReceivedEvent(Answer):
    """An event as programs that listen get it."""

    event: int = Field(description="Number of the event. Later events have higher ones.")
    topic: str = Field(examples=["restart"])
    at: Time
    data: Any = Field(description="The JSON value that was published.")


class EventAccepted(Answer):
    event: int | None = Field(
        description="Number of the event, which `grampus schedule ticks` shows. Null for a ping"
        " from GitHub, which starts nothing."
    )
    created: bool = Field(
        description="False if the same event came before, within a day: it starts nothing more."
    )


class TopicListener(Answer):
    name: str = Field(description="The name under which it listens, if any.")
    user: str = Field(description="Empty unless it has a user's token.")
    host: str = Field(description="The address from which it has connected.")
    server: str = Field(description="The server to which it is connected.")


class ListenerList(Answer):
    count: int
    items: list[TopicListener] = Field(description="At most 100 of each server.")
    silent_servers: list[str] = Field(description="These didn't answer, and may have listeners.")
