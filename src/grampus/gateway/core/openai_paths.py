"""Routes the requests below `/v1`, the base URL for OpenAI's clients, by the `model` in their body.

Rule: a model that the caller may not use gets the same answer as one that doesn't exist. This
module does no I/O.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple
from urllib.parse import unquote

import msgspec

from grampus.domain.base_urls import ImitatedApi, openai_error
from grampus.domain.service import service_path
from grampus.gateway.core.answers import Answer
from grampus.gateway.core.request import Headers, Request

#: An API key can be the tokens of this many services, separated by commas.
MAX_TOKENS = 16
_MODELS = b"/v1/models"


class ByBody(NamedTuple):
    """A decision that needs the whole body. `route` returns the request for a service."""

    route: Callable[[bytes], Request | Answer]


class Serving(NamedTuple):
    """Where the requests for a `model` can go."""

    service: str
    #: None if any may answer.
    revision: int | None = None


class _Named(msgspec.Struct):
    model: str


def _error(status: int, code: str, text: str, *headers: tuple[str, str]) -> Answer:
    error = openai_error(status, text, code)
    return Answer(status, text, headers=headers, data=msgspec.json.encode({"error": error}))


BAD_KEY = _error(
    401,
    "invalid_api_key",
    "The API key isn't valid. Use the token that `grampus service token NAME` prints, or a user's"
    " token, but not the node's. For several services, join their tokens with commas.",
    ("WWW-Authenticate", "Bearer"),
)
TOO_MANY_TOKENS = _error(
    400,
    "too_many_tokens",
    f"An API key can join at most {MAX_TOKENS} tokens. To reach more services, use a user's token.",
)
TOO_LARGE = _error(413, "request_too_large", "A request may have 16 MiB. Split it into several.")
TOO_BUSY = _error(
    503, "overloaded", "Too many large requests are arriving. Try again.", ("Retry-After", "1")
)
_NO_MODEL = _error(
    400,
    "missing_model",
    "Send uncompressed JSON whose `model` is the name of a service. For any other request, use"
    " /services/NAME/v1 as the base URL. Give KServe's client protocol='v2'.",
)


def wrong_base(api: ImitatedApi, url: str | None) -> Answer:
    advice = api.explain(url)
    if api.is_openai:
        return _error(400, "wrong_base_url", advice)
    return Answer(400, advice, data=msgspec.json.encode({"error": advice}))


def is_openai(target: bytes) -> bool:
    """Cohere's second version shares its prefix with the Open Inference Protocol."""
    path = target.partition(b"?")[0].removesuffix(b"/")
    return path.startswith(b"/v1/") or path in (b"/v1", b"/v2/rerank")


def read_tokens(authorization: str) -> list[str]:
    scheme, _, key = authorization.partition(" ")
    tokens = [each.strip() for each in key.split(",")]
    return tokens if scheme.lower() == "bearer" else []


def route_openai(
    request: Request,
    find_token: Callable[[str], str],
    models: Sequence[str],
    find_version: Callable[[str], Iterable[Serving]],
) -> ByBody | Answer:
    """`find_token` returns the caller's token for a service, or "" if they have none or there is no
    such service. `models` are the names of all services with a model. `find_version` returns what
    serves a version such as `delay@3`, the best first."""

    def find(name: str) -> Serving | Answer:
        found = find_version(name) if "@" in name else [Serving(name)]
        wanted = request.headers.revision
        allowed = [each for each in found if find_token(each.service)]
        return _choose(name, [e for e in allowed if wanted is None or e.revision in (None, wanted)])

    path = request.target.partition(b"?")[0].removesuffix(b"/")
    if request.may_repeat and path == _MODELS:
        cards = [_card(name) for name in models if find_token(name)]
        return Answer(200, "", data=msgspec.json.encode({"object": "list", "data": cards}))
    if request.may_repeat and path.startswith(_MODELS + b"/"):
        name = unquote(path.removeprefix(_MODELS + b"/"))
        if isinstance(refusal := find(name), Answer):
            return refusal
        return Answer(200, "", data=msgspec.json.encode(_card(name)))
    if request.method != b"POST":
        return _NO_MODEL

    def route(body: bytes) -> Request | Answer:
        try:
            name = msgspec.json.decode(body, type=_Named).model
        except (msgspec.DecodeError, RecursionError):
            return _NO_MODEL
        if isinstance(found := find(name), Answer):
            return found
        return _for_service(request, found, find_token(found.service))

    return ByBody(route)


def _choose(name: str, allowed: Sequence[Serving]) -> Serving | Answer:
    services = sorted({each.service for each in allowed})
    if len(services) > 1:  # Their settings and records differ.
        text = f"Several services have {name}. Send one as `model`: {', '.join(services)}."
        return _error(400, "ambiguous_model", text)
    return allowed[0] if allowed else _unknown(name)


def _for_service(request: Request, serving: Serving, token: str) -> Request:
    """The router checks the new request like any other."""
    old = request.headers
    pairs = [each for each in old.pairs if each[0].lower() not in (b"authorization", b"cookie")]
    pairs.append((b"Authorization", f"Bearer {token}".encode("latin-1")))
    if serving.revision is not None and old.revision is None:
        pairs.append((b"Grampus-Revision", b"%d" % serving.revision))
    headers = Headers(pairs, is_old=old.is_old, keeps_alive=old.keeps_alive)
    headers.is_trial = old.is_trial
    target = service_path(serving.service).encode() + request.target
    return request._replace(target=target, headers=headers)


def _card(name: str) -> dict[str, object]:
    return {"id": name, "object": "model", "created": 0, "owned_by": "grampus"}


def _unknown(name: str) -> Answer:
    what = "running version" if "@" in name else "service"
    text = f"There is no {what} {name[:80]!r} that this key may use. See GET /v1/models."
    return _error(404, "model_not_found", text)
