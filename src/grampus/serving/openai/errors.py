"""Reads the bodies of requests, and writes errors in OpenAI's format."""

from __future__ import annotations

import re
from typing import Any, TypeVar

import msgspec

from grampus.serving.large_bodies import check_cost
from grampus.serving.refusal import Refusal
from grampus.serving.request_body import decode_json

_Shape = TypeVar("_Shape")
_FIELD = re.compile(r"at `\$\.(\w+)|field `(\w+)`$")


class BadParam(Refusal):
    """A refusal that names the field of the request that has caused it."""

    def __init__(
        self, param: str | None, text: str, code: str | None = None, status: int = 400
    ) -> None:
        super().__init__(status, text)
        self.param = param
        self.code = code


def write_error(refusal: Refusal) -> bytes:
    error = {
        "message": refusal.text,
        "type": "server_error" if refusal.status >= 500 else "invalid_request_error",
        "param": refusal.param if isinstance(refusal, BadParam) else None,
        "code": refusal.code if isinstance(refusal, BadParam) else None,
    }
    return msgspec.json.encode({"error": error})


def read_fields(body: bytes) -> dict[str, Any]:
    """Returns the fields of a request, without those that are null. Raises Refusal."""
    check_cost(body)
    wanted = "the body has to be a JSON object"
    fields = decode_json(body, wanted)
    if not isinstance(fields, dict):
        raise Refusal(400, wanted)
    return {name: value for name, value in fields.items() if value is not None}


def convert(fields: dict[str, Any], shape: type[_Shape]) -> _Shape:
    """Returns the fields as a struct. Raises BadParam."""
    known = {each.encode_name for each in msgspec.structs.fields(shape)}  # type: ignore[arg-type]
    for name in fields:
        if name not in known:
            raise unsupported(name[:80])
    try:
        return msgspec.convert(fields, shape)
    except msgspec.ValidationError as error:
        place = _FIELD.search(str(error))
        param = place and (place[1] or place[2])
        raise BadParam(param, f"the request is invalid: {str(error)[:500]}") from None


def unsupported(name: str, advice: str = "leave it out") -> BadParam:
    return BadParam(name, f"this model doesn't support `{name}`: {advice}", "unsupported_parameter")
