"""Reads the outputs of a chat in OpenAI's format. A stream gives the same as a plain response."""

from __future__ import annotations

from typing import Any

import msgspec

Fields = dict[str, Any]
#: Some servers repeat these in every chunk. All other texts arrive in pieces.
_WHOLE = frozenset(("role", "id", "type", "name", "format"))


def is_stream(body: bytes) -> bool:
    return body.lstrip().startswith((b"data:", b"event:", b"id:", b"retry:", b":"))


def read_choices(choices: list[Fields]) -> Fields:
    """Returns the first message's text as `output`, and its other fields as `output_NAME`. If there
    are several messages, `output_choices` has all of them."""
    messages = [_tidy(each["message"]) for each in sorted(choices, key=_index)]
    first = dict(messages[0])
    row = {"output": first.pop("content", None if first else "")}
    row |= {f"output_{name}": value for name, value in first.items()}
    return row | ({"output_choices": messages} if len(messages) > 1 else {})


def read_stream(body: bytes) -> Fields:
    """Like `read_choices`. An error that ends the stream is `output_error`."""
    messages: dict[int, Fields] = {}
    failure = {}
    for line in body.splitlines():
        if not line.startswith(b"data:") or (data := line[5:].strip()) in (b"", b"[DONE]"):
            continue
        chunk = msgspec.json.decode(data)
        if chunk.get("error"):
            failure = {"output_error": chunk["error"]}
        for choice in chunk.get("choices") or ():
            delta = choice.get("delta") or {"content": choice.get("text")}
            _merge(messages.setdefault(_index(choice), {}), delta)
    if failure and not messages:
        return {"output": None} | failure
    choices = [{"index": index, "message": each} for index, each in messages.items()]
    return read_choices(choices) | failure


def _index(item: Fields) -> int:
    return int(item.get("index") or 0)


def _merge(whole: Fields, delta: Fields) -> None:
    for name, piece in delta.items():
        if type(piece) is dict:
            _merge(whole.setdefault(name, {}), piece)
        elif type(piece) is list:
            for item in piece:
                _merge_item(whole.setdefault(name, []), item)
        elif type(piece) is str:
            if name not in _WHOLE or piece != whole.get(name):
                whole[name] = whole.get(name, "") + piece
        elif piece is not None:
            whole[name] = piece


def _merge_item(items: list[Any], item: Any) -> None:
    """An item continues the last one with its index, unless it has another ID."""
    if type(item) is not dict or not item.keys() & {"index", "function"}:
        items.append(item)
        return
    last = next((each for each in reversed(items) if _index(each) == _index(item)), None)
    if last is None or (item.get("id") and last.get("id") and item["id"] != last["id"]):
        last = {}
        items.append(last)
    _merge(last, item)


def _tidy(message: Fields) -> Fields:
    found = {n: x for n, x in message.items() if n != "role" and x not in (None, "", [], {})}
    if "tool_calls" in found:
        calls = sorted(found["tool_calls"], key=_index)
        found["tool_calls"] = [{n: x for n, x in each.items() if n != "index"} for each in calls]
    return found
