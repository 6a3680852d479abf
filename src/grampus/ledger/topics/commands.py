"""Commands about published events and webhooks. The rules of `ledger.keys.commands` apply."""

from __future__ import annotations

from typing import Literal

from grampus.ledger.commands import Command

#: How a webhook proves that it may publish: by a token, or by a signature in the format of GitHub
#: or of Standard Webhooks.
HookScheme = Literal["token", "github", "standard", "stripe", "slack"]
#: How many kept events one command replays or drops.
MAX_SETTLED = 500


class PutHook(Command, frozen=True, tag="put-hook"):
    """Creates a webhook, or changes how its requests are authenticated. Answer: True if it was
    created."""

    at: int
    name: str
    scheme: HookScheme
    #: SHA-256 of the token; empty for a webhook with signatures.
    token: bytes
    #: Name of the secret for the signatures; "" for a webhook with a token.
    secret: str
    by: str


class PutHook2(PutHook, frozen=True, tag="put-hook-2"):
    """`PutHook` for the schemes `stripe` and `slack`: 0.8 decodes them only under this tag."""


class RecordRefusals(Command, frozen=True, tag="record-refusals"):
    """Records that a webhook has refused requests for one reason, for the hook and for each
    schedule that follows it. Answer: "recorded"."""

    #: When the newest of them came.
    at: int
    hook: str
    count: int
    reason: str


class DeleteHook(Command, frozen=True, tag="delete-hook"):
    """Deletes a webhook. Its topic and the runs that it has started stay. Answer: "deleted"."""

    at: int
    name: str
    by: str


class PublishEvent(Command, frozen=True, tag="publish-event"):
    """Publishes an event. Each schedule that follows the topic processes it once.

    Answer: the revision of the event, and False if an event with the same key was published
    before."""

    at: int
    topic: str
    #: Key that the publisher has chosen, so that the request can be repeated; or "".
    key: str
    #: A JSON value.
    data: bytes


class DeliverEvent(Command, frozen=True, tag="deliver-event"):
    """As `PublishEvent`, for an event that may be large, and with the request that brought it."""

    at: int
    topic: str
    key: str
    #: See `packing.pack_event`.
    data: bytes
    #: An `EventRequest` as JSON, or empty.
    request: bytes


class FireEvent(Command, frozen=True, tag="fire-event"):
    """Creates the run of an event, or records why there is none.

    Compare-and-set: refused unless `event` is the oldest that the schedule has not processed.
    Refused with `too-many` while too many runs of the workflow wait; then the command has to be
    repeated later. Answer: the outcome."""

    at: int
    epoch: int
    schedule: str
    version: int
    event: int
    run: str
    #: All params as a JSON object; None if the event starts no run.
    params: bytes | None
    outcome: Literal["run", "skipped", "failed"]
    reason: str


class FireInGroup(Command, frozen=True, tag="fire-in-group"):
    """As `FireEvent`, with the event's value of `overlap_by`."""

    at: int
    group: str
    fire: FireEvent


class SettleEvents(Command, frozen=True, tag="settle-events"):
    """Replays or discards a schedule's oldest kept events in a range, up to MAX_SETTLED. Answer:
    their numbers."""

    at: int
    name: str
    first: int
    last: int
    discards: bool
    by: str
