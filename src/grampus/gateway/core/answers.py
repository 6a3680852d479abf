"""Makes the answers of the gateway itself, as plain text, HTML page or JSON.

This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum
from html import escape
from http import HTTPStatus

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from grampus.domain.base_urls import openai_error
from grampus.domain.service import OPENED_PORT, WORKBENCH
from grampus.gateway.core.request_queue import MAX_WAIT_S, MAX_WAITING, RequestQueue

#: A page that shows a 503 reloads itself after this time in s.
RETRY_AFTER_S = 2
_PAGE = """<!doctype html>
<html lang="en"><head><meta charset="utf-8"><title>{title}</title>{refresh}
<meta name="viewport" content="width=device-width"><style>
body {{ font: 16px/1.5 system-ui, sans-serif; max-width: 40em; margin: 4em auto; padding: 0 1em;
color-scheme: light dark }} code {{ font-size: 0.95em }}
</style></head><body><h1>{title}</h1>
{body}
</body></html>
"""


class Form(Enum):
    """The format in which an answer is written."""

    TEXT = "text/plain"
    HTML = "text/html"
    #: Format of errors in the Open Inference Protocol: `{"error": "..."}`.
    JSON = "application/json"
    #: JSON too: `{"error": {"message": "..."}}`.
    OPENAI = "openai"


class Answer(Struct, frozen=True):
    """An answer of the gateway itself. `title` says what happened; `lines` say why, and what to do.
    Text between backticks is a command or a name."""

    status: int
    title: str
    lines: tuple[str, ...] = ()
    headers: tuple[tuple[str, str], ...] = ()
    #: Links below the text, as (path, text).
    links: tuple[tuple[str, str], ...] = ()
    #: True if the cause is temporary, so that the request may wait and be routed again.
    is_passing: bool = False
    #: JSON that is sent instead of the text, or b"".
    data: bytes = b""
    #: The queue of the service that fails to answer. It counts the request.
    queue: RequestQueue | None = None
    #: How long the request waits in that queue for a replica before it gets this answer, in s.
    patience: float = 0.0


def encode(answer: Answer, form: Form, *, has_body: bool, closes: bool, date: str) -> bytes:
    """Returns the complete answer. `has_body` is False for HEAD. `date` is the present time as HTTP
    writes it."""
    if answer.data or form in (Form.JSON, Form.OPENAI):
        form, body = Form.JSON, answer.data or _error(answer, form)
    else:
        body = (_page(answer) if form == Form.HTML else _text(answer)).encode()
    charset = "" if form == Form.JSON else "; charset=utf-8"
    lines = [
        f"HTTP/1.1 {answer.status} {HTTPStatus(answer.status).phrase}",
        f"Date: {date}",
        f"Content-Type: {form.value}{charset}",
        f"Content-Length: {len(body)}",
        "Cache-Control: no-store",
        "X-Content-Type-Options: nosniff",
        *(f"{name}: {value}" for name, value in answer.headers),
        *(("Connection: close",) if closes else ()),
    ]
    head = "\r\n".join(lines).encode("latin-1", "replace") + b"\r\n\r\n"
    return head + body if has_body else head


def redirect(where: bytes) -> Answer:
    return Answer(308, "This page has moved", headers=(("Location", where.decode("latin-1")),))


def send_to(address: str, title: str) -> Answer:
    """Returns a redirect that browsers do not remember. Its text has the address for programs."""
    return Answer(307, title, (address,), (("Location", address),))


def unavailable(title: str, *lines: str) -> Answer:
    return Answer(503, title, lines, (("Retry-After", str(RETRY_AFTER_S)),))


def no_revision(service: str, revision: int) -> Answer:
    advice = f"`grampus service show {service}` lists its replicas."
    return unavailable(f"No replica of {service} has revision {revision}", advice)


def too_many_waiting(service: str) -> Answer:
    text = f"{MAX_WAITING} requests are already waiting for it. Try again in a moment."
    return unavailable(f"{service} is busy", text)


def no_room(queue: RequestQueue) -> Answer:
    """Returns the answer for a request that finds all replicas of its service busy."""
    answer = unavailable(
        f"{queue.service} is busy",
        f"None of its replicas had room for this request within {MAX_WAIT_S / 60:.0f} minutes.",
        "Try again later, or give the service more `replicas`.",
    )
    return replace(answer, queue=queue, patience=MAX_WAIT_S)


def no_response(reason: str, sends: int | None) -> Answer:
    """`sends` is how often the request was sent, or None if it may not be repeated."""
    outcome = (
        "The request may have had an effect, so it was not retried."
        if sends is None
        else f"The request was sent {sends} times."
    )
    lines = f"It received the request, then {reason}.", outcome
    return Answer(502, "The service did not respond", lines)


def too_late(ms: int) -> Answer:
    """Returns the answer to a request whose deadline has passed. `ms` is the deadline that the
    client has sent."""
    text = f"It did not arrive within the {ms} ms of `Grampus-Deadline`."
    return Answer(504, "The response is too late", (text,))


def no_replica(service: str) -> Answer:
    """Returns the answer for a service of which no replica answers."""
    if service.startswith("grampus."):
        return unavailable(
            "The workbench is not running yet",
            "It starts within seconds. If it does not: run `grampus workbench`.",
        )
    return unavailable(
        f"The service {service} is not responding",
        "None of its replicas is ready, or there is no such service.",
        f"See why: `grampus service explain {service}`. All services: `grampus service list`.",
    )


def stopped(service: str, *, is_scaled: bool) -> Answer:
    """Returns the answer for a service that was stopped, or scaled to 0 if `is_scaled`."""
    if service.startswith("grampus."):
        return unavailable("The workbench is stopped", "Start it: `grampus workbench`.")
    if is_scaled:
        text = f"Start one: `grampus service scale {service} 1`."
        return unavailable(f"The service {service} is stopped: it is scaled to 0 replicas", text)
    text = f"Start it: `grampus service restart {service}`."
    return unavailable(f"The service {service} is stopped", text)


def login_needed(reason: str, service: str) -> Answer:
    """Returns the answer to a request without valid credentials. `reason` says why they are not
    valid; it is "" if there are none."""
    if service.startswith(OPENED_PORT):
        advice = "Run `grampus run open ID PORT`, which opens this page logged in."
        return Answer(401, "You are not logged in", (advice,))
    command = "workbench" if service.startswith("grampus.") else f"service open {service or 'NAME'}"
    # The codes of logins are those of the web console, so the reason names its command.
    reason = reason.replace("`grampus console`", f"`grampus {command}`")
    tokens = f"your own token or the one that `grampus service token {service or 'NAME'}` prints"
    if service.startswith("grampus."):
        tokens = "the token in the address that `grampus workbench --editor` prints"
    return Answer(
        401,
        "You are not logged in",
        (
            *((f"{reason[:1].upper()}{reason[1:]}.",) if reason else ()),
            f"In a browser: run `grampus {command}`, which opens this page logged in.",
            f"In a program: send `Authorization: Bearer TOKEN`, with {tokens}.",
        ),
        (("WWW-Authenticate", "Bearer"),),
    )


def refuse_editor(reason: str) -> Answer:
    """Jupyter's clients show only the `message` of an answer in JSON."""
    return replace(login_needed(reason, WORKBENCH), data=msgspec.json.encode({"message": reason}))


def wrong_port(*, is_workbench: bool) -> Answer:
    """Returns the answer to a request for the API, as JSON, which its clients print. They would
    take a 404 for a missing key or run."""
    purpose = "the Workbench" if is_workbench else "services (at /services/NAME/)"
    advice = "In --server or GRAMPUS_SERVER, use the port of the server's --listen, 8470 by default"
    answer = Answer(400, f"this port is for {purpose}, not for the Grampus API", (advice,))
    return replace(answer, data=_error(answer))


def not_allowed(reason: str) -> Answer:
    return Answer(
        403,
        "This request is not allowed",
        (
            f"{reason[:1].upper()}{reason[1:]}.",
            "A proxy in front of the gateway has to pass on the header `Host`, or send"
            " `X-Forwarded-Host` and be named in the setting `trusted_proxies`.",
        ),
    )


def overview(services: Sequence[str], user: str = "") -> Answer:
    """Returns the page at `/`, which lists the services that answer. With `user`, they are only
    those that this user may open."""
    links = [(f"/services/{name}/", name) for name in services if "." not in name]
    if any(name.startswith("grampus.") for name in services):
        links.insert(0, ("/workbench/", "Workbench"))
    text = (
        "These services are running:"
        if links
        else "None is running. Start one: `grampus service apply`."
    )
    if user and not links:
        text = f"None that {user} may open is running."
    return Answer(200, "Services", (text,), links=tuple(links))


def _error(answer: Answer, form: Form = Form.JSON) -> bytes:
    parts = (part.removesuffix(".") for part in (answer.title, *answer.lines))
    text = ". ".join(parts)
    error = openai_error(answer.status, text) if form == Form.OPENAI else text
    return msgspec.json.encode({"error": error})


def _text(answer: Answer) -> str:
    lines = [answer.title, *answer.lines, *(path for path, _ in answer.links)]
    return "\n".join(lines) + "\n"


def _page(answer: Answer) -> str:
    parts = [f"<p>{_with_code(line)}</p>" for line in answer.lines]
    if answer.links:
        each = (f'<li><a href="{escape(p)}">{escape(text)}</a></li>' for p, text in answer.links)
        parts.append(f"<ul>{''.join(each)}</ul>")
    refresh = ""
    if answer.status == 503:
        refresh = f'<meta http-equiv="refresh" content="{RETRY_AFTER_S}">'
        parts.append("<p>This page reloads automatically.</p>")
    return _PAGE.format(title=escape(answer.title), body="\n".join(parts), refresh=refresh)


def _with_code(line: str) -> str:
    """Returns a line as HTML; every second part between backticks is code."""
    parts = [escape(part) for part in line.split("`")]
    parts[1::2] = [f"<code>{part}</code>" for part in parts[1::2]]
    return "".join(parts)
