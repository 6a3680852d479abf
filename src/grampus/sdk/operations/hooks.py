"""Operations on webhooks and published events."""

from __future__ import annotations

import os
from typing import Any

from grampus.sdk.answers import HookInfo, ListenerList, SavedHook, SentEvent, TopicEvent
from grampus.sdk.http.documents import API
from grampus.sdk.http.naming import idempotency_key, segment
from grampus.sdk.http.subscriptions import Source, Subscription
from grampus.sdk.operations.base import Operations


def _path(topic: str, below: str = "/topics/") -> str:
    return below + "/".join(map(segment, topic.split("/")))


class HookOperations(Operations):
    """Webhooks and events."""

    def hooks(self) -> list[HookInfo]:
        """Returns all webhooks by name, without their tokens."""
        return self._api.items("/hooks", HookInfo)

    def put_hook(self, name: str, scheme: str = "token", secret: str | None = None) -> SavedHook:
        """Creates a webhook, or replaces its token or secret, which invalidates the old one.

            hook = client.put_hook("orders")
            print(hook.path, hook.token)

        `scheme`: how senders authenticate. With "token", they send the webhook's token. With
            "github", "stripe", "slack" or "standard" (Standard Webhooks), they sign their requests
            in that format.
        `secret`: the name of a stored signing secret. Default: a new secret, returned in `value`.
            Stripe and Slack generate their own, which you store under the name returned in
            `secret`.
        """
        body = {"scheme": scheme, "secret": secret}
        return self._api.put(f"/hooks/{segment(name)}", SavedHook, body=body, idempotent=False)

    def delete_hook(self, name: str) -> None:
        """Deletes a webhook. Events that it already received still start runs. Raises NotFound."""
        self._api.do("DELETE", f"/hooks/{segment(name)}", idempotent=False)

    def send_event(
        self, topic: str, data: Any = None, *, to: str | None = None, key: str | None = None
    ) -> SentEvent:
        """Publishes an event: it starts one run of each workflow whose schedule follows the topic,
        and all programs that `listen` to the topic get it.

            client.send_event("files", {"path": "/data/a.csv"})

        `data`: a JSON value. Default: an empty object.
        `to`: name of the only receiver. The topic of the event is then `TOPIC/NAME`.
        `key`: an idempotency key of your choice. The same key within a day is the same event."""
        # Without a key of the caller, this one makes the request repeatable.
        headers = {"Idempotency-Key": idempotency_key(key or os.urandom(16).hex())}
        path = _path(topic if to is None else f"{topic}/{to}")
        body = {} if data is None else data
        return self._api.post(path, SentEvent, body=body, headers=headers)

    def listeners(self, topic: str, *, to: str | None = None) -> ListenerList:
        """Returns who is listening, at any server, for events with this `topic` and `to`."""
        path = _path(topic if to is None else f"{topic}/{to}", "/listeners/")
        return self._api.get(path, ListenerList)

    def listen(
        self,
        topic: str,
        *,
        name: str | None = None,
        after: int | None = None,
        reconnect_timeout: float | None = 60.0,
    ) -> Subscription[TopicEvent]:
        """Yields a topic's events as they are published, until you close the subscription.

            for event in client.listen("restart", name="w1"):
                restart(event.data)

        `name`: also receives events sent `to` this name. Several programs can share a name.
        `after`: resumes after the event with this number. Default: the events after this call.
        `reconnect_timeout`: seconds without a server after which it raises ServerUnreachable. With
            None, it waits out any outage.

        If a server fails, it reconnects without missing events. Raises Compacted if the events are
        no longer stored. The cluster keeps the newest 16 MiB.
        """
        return self._listener(topic, name, after, reconnect_timeout)._start()

    def _listener(
        self, topic: str, name: str | None, after: int | None, reconnect_timeout: float | None
    ) -> Subscription[TopicEvent]:
        query = {"name": name}
        source = Source(f"{API}{_path(topic)}", TopicEvent, query, {"after": after}, "event")
        return Subscription(self._transport, source, reconnect_timeout)

    def hook_url(self, name: str) -> str:
        """Returns a webhook's URL, on the server that responded most recently."""
        return f"{self._transport.urls[0]}/api/v1/hooks/{segment(name)}"
