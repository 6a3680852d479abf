"""Turns the engine's answers into OpenAI's: with the version's name instead of its folder, without
the stop sequence, and with `[DONE]` only after a stream that is complete."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import msgspec

from grampus.tasks.failure import TaskFailure

DONE = b"data: [DONE]\n\n"


class StopFilter:
    """Passes on the text before the first stop sequence, which may span several pieces."""

    def __init__(self, stops: Sequence[str]) -> None:
        self._stops = stops
        self._held = ""
        self.has_stopped = False

    def feed(self, piece: str, is_last: bool) -> str:
        if self.has_stopped:
            return ""
        text = self._held + piece
        if places := [at for stop in self._stops if (at := text.find(stop)) >= 0]:
            self.has_stopped = True
            return text[: min(places)]
        begun = (n for s in self._stops for n in range(1, len(s)) if text.endswith(s[:n]))
        end = len(text) - (0 if is_last else max(begun, default=0))
        self._held = text[end:]
        return text[:end]


def rewrite_completion(body: bytes, name: str, stops: Sequence[str]) -> dict[str, Any]:
    answer: dict[str, Any] = msgspec.json.decode(body)
    answer["model"] = name
    choice, stop = answer["choices"][0], StopFilter(stops)
    if content := choice["message"].get("content"):
        choice["message"]["content"] = stop.feed(content, is_last=True)
    if stop.has_stopped:
        choice["finish_reason"] = "stop"
    return answer


class StreamRewriter:
    def __init__(self, name: str, stops: Sequence[str]) -> None:
        self._name = name
        self._stop = StopFilter(stops)
        self._rest = b""
        self._is_finished = False

    def feed(self, data: bytes) -> bytes:
        """Returns the events that `data` completes. Raises TaskFailure if the engine has failed."""
        *events, self._rest = (self._rest + data).split(b"\n\n")
        payloads = (each.removeprefix(b"data: ") for each in events if each.startswith(b"data: {"))
        return b"".join(map(self._rewrite, payloads))

    def check_end(self) -> None:
        """Raises TaskFailure unless the engine has said why the answer ends."""
        if not self._is_finished:
            raise TaskFailure("the chat server ended its answer early")

    def _rewrite(self, payload: bytes) -> bytes:
        chunk = msgspec.json.decode(payload)
        if "error" in chunk:
            raise TaskFailure(f"the chat server has failed: {chunk['error']}")
        chunk["model"] = self._name
        for choice in chunk["choices"]:
            delta, is_last = choice["delta"], bool(choice.setdefault("finish_reason", None))
            text = self._stop.feed(delta.get("content") or "", is_last)
            if text or "content" in delta:
                delta["content"] = text
            if is_last and self._stop.has_stopped:
                choice["finish_reason"] = "stop"
            self._is_finished |= is_last
        return write_event(msgspec.json.encode(chunk))


def has_content(events: bytes) -> bool:
    """Returns True if any of these complete events has text, reasoning or a tool call."""
    chunks = (msgspec.json.decode(x.removeprefix(b"data: ")) for x in events.split(b"\n\n") if x)
    deltas = (choice["delta"] for chunk in chunks for choice in chunk["choices"])
    return any(value for delta in deltas for key, value in delta.items() if key != "role")


def write_event(payload: bytes) -> bytes:
    return b"data: %b\n\n" % payload
