"""Converts every error into a problem document (RFC 9457).

Rule: every answer with a status of 400 or more is `application/problem+json` with the type
`urn:grampus:problem:<kind>`. Routes raise a GrampusError, or HttpProblem for errors that only exist
in HTTP. Any other exception becomes a 500 without details, and is logged.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from itertools import islice
from typing import Any, TypeGuard, get_args
from urllib.parse import quote

import msgspec
from fastapi import FastAPI
from fastapi.exceptions import RequestValidationError
from pydantic import BaseModel, ValidationError
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Match
from starlette.types import Scope

from grampus.api.schemas.problems import FieldProblem, ProblemDocument
from grampus.consensus.interfaces import Stopped
from grampus.domain.airflow.rest_paths import is_airflow_path, refuse_route
from grampus.domain.scalars.suggestions import did_you_mean, few_suggestions
from grampus.domain.tracking.mlflow_address import MLFLOW_PATH
from grampus.errors import (
    MAX_LISTED_PROBLEMS,
    MAX_PROBLEMS,
    Compacted,
    ConditionFailed,
    Forbidden,
    GrampusError,
    InvalidInput,
    Lagging,
    LockLost,
    NoQuorum,
    NotAdmitted,
    NotFound,
    NotLeader,
    OutcomeUnknown,
    Outdated,
    Overloaded,
    Problem,
    Refused,
    ServerUnreachable,
    SessionUnknown,
    TooLarge,
    UsageError,
    WrongHistory,
    more_problems,
    name_of,
)
from grampus.ledger.runs.commands import Refusal
from grampus.storage.sqlite.errors import Damaged, without_advice

MEDIA = "application/problem+json"
URN = "urn:grampus:problem:"
#: HTTP status and title of each kind of problem.
KINDS: dict[str, tuple[int, str]] = {
    "malformed": (400, "The request is malformed"),
    "unauthorized": (401, "A valid token is required"),
    "forbidden": (403, "A role is missing"),
    "not-found": (404, "Not found"),
    "method-not-allowed": (405, "The method is not allowed for this address"),
    "not-acceptable": (406, "The requested format is not available"),
    "request-timeout": (408, "The request was not received in time"),
    "upload-offset": (409, "The server has less of the upload than that"),
    "wrong-history": (409, "The cluster has a new history"),
    "conflict": (409, "The request conflicts with the present state"),
    "version-mismatch": (409, "Not every server supports this yet"),
    "session-unknown": (409, "The session has ended"),
    "lock-lost": (409, "The lock is no longer held"),
    "missing-bundle": (409, "The bundle must be stored first"),
    "missing-files": (409, "The files must be stored first"),
    "ambiguous-id": (409, "Several runs have this ID prefix"),
    "compacted": (410, "This part of the history has been deleted"),
    "precondition-failed": (412, "The condition of the request does not hold; nothing was changed"),
    "too-large": (413, "The request is too large"),
    "unsupported-media-type": (415, "The format of the body is not supported"),
    "misdirected": (421, "The server does not have this host name"),
    "wrong-cluster": (421, "The server belongs to another cluster"),
    "invalid-input": (422, "The input is not valid"),
    "precondition-required": (428, "The request must say which state it has seen"),
    "deadline": (428, "The write needs a deadline that has not passed; nothing was changed"),
    "overloaded": (429, "The server is overloaded"),
    "internal": (500, "Internal error of the server"),
    "stopped": (503, "The server is stopping; nothing was changed"),
    "unreachable": (503, "The node that has the data cannot be reached"),
    "not-leader": (503, "Another server leads; nothing was changed"),
    "no-quorum": (503, "No majority of the servers responds; nothing was changed"),
    "lagging": (503, "The server has older data than the client; ask another server, or again"),
    "not-ready": (503, "The server does not accept work yet"),
    "unknown-outcome": (504, "The outcome is unknown: the change may have happened"),
}
_MLFLOW_CODES = {"unauthorized": "UNAUTHENTICATED", "forbidden": "PERMISSION_DENIED"}
_OF_STATUS = {400: "malformed", 404: "not-found", 405: "method-not-allowed", 413: "too-large"}
#: Maximum number of characters of an input that an error message repeats.
MAX_INPUT_SHOWN = 100


class HttpProblem(Exception):
    """Ends a request with a problem of `kind`, which is a key of KINDS.

    `more` contains further fields of the document."""

    def __init__(
        self,
        kind: str,
        detail: str,
        headers: Mapping[str, str] | None = None,
        more: Mapping[str, Any] | None = None,
    ) -> None:
        self.kind = kind
        self.headers = headers
        self.more = more
        super().__init__(detail)


def problem(
    kind: str,
    detail: str,
    instance: str,
    problems: Sequence[Problem] | None = None,
    headers: Mapping[str, str] | None = None,
    more: Mapping[str, Any] | None = None,
) -> Response:
    """Returns the HTTP answer with a problem document."""
    if kind == "invalid-input" and instance.startswith("/api/v1/") and is_airflow_path(instance):
        kind = "malformed"  # Airflow 2 has no status 422.
    document = _document(kind, detail, instance, problems, more)
    content = document.model_dump_json(exclude_none=True)
    if kind == "invalid-input" and is_airflow_path(instance):
        # The clients of Airflow 3 expect FastAPI's list here.
        listed = [{"loc": [], "msg": detail, "type": "value_error"}]
        content = json.dumps(json.loads(content) | {"detail": listed})
    if kind in _MLFLOW_CODES and instance.startswith(f"{MLFLOW_PATH}/"):
        # Without these fields, MLflow's client reports an INTERNAL_ERROR.
        added = {"error_code": _MLFLOW_CODES[kind], "message": detail}
        content = json.dumps(json.loads(content) | added)
    return Response(content, status_code=document.status, media_type=MEDIA, headers=headers)


def _document(
    kind: str,
    detail: str,
    instance: str,
    problems: Sequence[Problem] | None,
    more: Mapping[str, Any] | None = None,
) -> ProblemDocument:
    status, title = KINDS[kind]
    return ProblemDocument(
        type=URN + kind,
        title=title,
        status=status,
        detail=detail,
        instance=instance,
        problems=None if problems is None else [_field_problem(p) for p in problems],
        **(more or {}),
    )


def document_of(error: GrampusError, instance: str) -> ProblemDocument:
    """Returns the problem document for an answer that contains several, such as that of a batch."""
    problems = error.problems if isinstance(error, InvalidInput) else None
    return _document(kind_of(error), str(error), instance, problems)


def address(scope: Scope) -> str:
    """Returns the path of the request as the client wrote it, for the field `instance`."""
    raw: bytes | None = scope.get("raw_path")
    return quote(scope["path"]) if raw is None else raw.decode("latin-1").partition("?")[0]


def unwrap_answer(answers: list[object]) -> object:
    """Returns the only answer. Raises NotFound or Refused if the ledger refused the command."""
    (answer,) = answers
    if isinstance(answer, Refusal):
        if answer.code == "not-found":
            raise NotFound(answer.reason)
        if answer.code == "condition":
            raise ConditionFailed(answer.reason, 0)
        raise Refused(answer.reason)
    return answer


def unknown_name(name: str, allowed: Sequence[str], what: str, field: str | None = None) -> Problem:
    """Returns the problem for an unknown field or parameter, with the most similar name in
    `allowed`."""
    message = f"there is no {what} `{name[:MAX_INPUT_SHOWN]}`{did_you_mean(name, allowed)}"
    return Problem(message, field=field or name[:MAX_INPUT_SHOWN], allowed=", ".join(allowed))


@few_suggestions()
def convert_pydantic_error(
    error: ValidationError | RequestValidationError, model: type[BaseModel] | None = None
) -> InvalidInput:
    """Converts an error of pydantic into InvalidInput. `model` is that of the body."""
    found = []
    is_secret = model is not None and model.model_config.get("hide_input_in_errors", False)
    errors, count = _first_errors(error)
    for each in errors:
        place = ".".join(str(x) for x in each["loc"])
        if each["type"] == "extra_forbidden":
            *within, name = each["loc"]
            found.append(unknown_name(str(name), _fields(model, within), "field", place))
        elif each["type"] == "missing":
            found.append(Problem("is required", field=place))
        else:
            is_hidden = is_secret or "input" not in each
            shown = None if is_hidden else repr(each["input"])[:MAX_INPUT_SHOWN]
            found.append(Problem(each["msg"], field=place, found=shown))
    return InvalidInput(
        [*found, more_problems(count - len(found))] if count > len(found) else found
    )


def refuse_many_unknown(value: object, model: type[BaseModel]) -> None:
    """Raises InvalidInput if a body, or the objects in its list `items`, have more than
    MAX_PROBLEMS unknown fields. Pydantic would create an error for each of them."""
    if not isinstance(value, dict):
        return
    places = [("", value, _fields(model, ()))]
    if isinstance(items := value.get("items"), list) and (known := _fields(model, ["items"])):
        places += [(f"items.{n}.", item, known) for n, item in enumerate(items[:MAX_PROBLEMS])]
    unknown = (
        (prefix, name, known)
        for prefix, given, known in places
        for name in (given if isinstance(given, dict) else ())
        if name not in known
    )
    first = list(islice(unknown, MAX_LISTED_PROBLEMS))
    if (more := sum(1 for _ in unknown)) > MAX_PROBLEMS:
        with few_suggestions():
            found = [unknown_name(name, known, "field", at + name) for at, name, known in first]
        raise InvalidInput([*found, more_problems(more)])


def _first_errors(error: ValidationError | RequestValidationError) -> tuple[Sequence[Any], int]:
    """Returns the first errors, and the number of all. Of very many, it leaves out the inputs, and
    creates no object for the others."""
    if isinstance(error, RequestValidationError) or error.error_count() <= MAX_PROBLEMS:
        errors = error.errors()
        return errors[:MAX_LISTED_PROBLEMS], len(errors)
    text = error.json(include_url=False, include_context=False, include_input=False)
    first, end = list[Any](), 0
    while len(first) < MAX_LISTED_PROBLEMS:
        each, end = json.JSONDecoder().raw_decode(text, end + 1)
        first.append(each)
    return first, error.error_count()


def _fields(model: type[BaseModel] | None, within: Sequence[int | str]) -> list[str]:
    """Returns the field names, as in requests, of the object at the path `within` of `model`."""
    for step in within:
        if model is None or isinstance(step, int):
            continue
        kinds = {f.alias or name: f.annotation for name, f in model.model_fields.items()}
        model = next((m for m in (kinds.get(step), *get_args(kinds.get(step))) if _is(m)), None)
    return [] if model is None else [f.alias or name for name, f in model.model_fields.items()]


def _is(kind: Any) -> TypeGuard[type[BaseModel]]:
    return isinstance(kind, type) and issubclass(kind, BaseModel)


_PLACE = re.compile(r"(?s)(.*) - at `\$?\.?(.*)`\Z")
_UNKNOWN = re.compile(r"Object contains unknown field `(.*)`\Z")


def convert_msgspec_error(error: msgspec.ValidationError, fields: Sequence[str]) -> Problem:
    """Returns the first problem that msgspec found, with the path of its field. `fields` are the
    names of all fields, for suggestions."""
    match = _PLACE.match(str(error))
    message, place = (match[1], match[2]) if match else (str(error), "")
    if unknown := _UNKNOWN.match(message):
        field = f"{place}.{unknown[1]}" if place else unknown[1]
        suggestion = did_you_mean(unknown[1], fields)
        message = f"there is no field `{unknown[1][:MAX_INPUT_SHOWN]}` here{suggestion}"
        return Problem(message, field=field[: 2 * MAX_INPUT_SHOWN])
    return Problem(message[:1].lower() + message[1:], field=place or None)


def install(app: FastAPI) -> None:
    """Installs the error handlers of this module in `app`."""
    app.add_exception_handler(HttpProblem, _http_problem)
    app.add_exception_handler(GrampusError, _grampus_error)
    app.add_exception_handler(RequestValidationError, _invalid_request)
    app.add_exception_handler(HTTPException, _http_exception)
    app.add_exception_handler(Exception, _internal_error)


def kind_of(error: GrampusError) -> str:
    """Returns the kind of problem for an error, which is a key of KINDS."""
    match error:
        case TooLarge():
            return "too-large"
        case UsageError():
            return "invalid-input"
        case NotFound():
            return "not-found"
        case Forbidden():
            return "forbidden"
        case Overloaded():
            return "overloaded"
        case SessionUnknown():
            return "session-unknown"
        case LockLost():
            return "lock-lost"
        case Compacted():
            return "compacted"
        case Lagging():
            return "lagging"
        case NotAdmitted():
            return name_of(error) or "conflict"
        case Outdated():
            return "version-mismatch"
        case NotLeader():
            return "not-leader"
        case Refused():
            return "conflict"
        case OutcomeUnknown():
            return "unknown-outcome"
        case Stopped():
            return "stopped"
        case NoQuorum():
            return "no-quorum"
        case ServerUnreachable():
            return "unreachable"
        case _:
            return "internal"


def _field_problem(p: Problem) -> FieldProblem:
    return FieldProblem(
        message=p.message, file=p.file, line=p.line, field=p.field, found=p.found, allowed=p.allowed
    )


def error_response(request: Request, error: HttpProblem | GrampusError) -> Response:
    """Returns what the application's handlers respond to an error of a route."""
    handle = _http_problem if isinstance(error, HttpProblem) else _grampus_error
    return handle(request, error)


def _http_problem(request: Request, error: Exception) -> Response:
    assert isinstance(error, HttpProblem)
    where = address(request.scope)
    return problem(error.kind, str(error), where, headers=error.headers, more=error.more)


def _grampus_error(request: Request, error: Exception) -> Response:
    assert isinstance(error, GrampusError)
    if isinstance(error, Damaged):  # Clients then go on at another server.
        error = (Stopped if request.method == "GET" else OutcomeUnknown)(without_advice(error))
    problems = error.problems if isinstance(error, InvalidInput) else None
    headers = more = None
    if isinstance(error, Overloaded):
        headers = {"Retry-After": str(error.retry_after)}
    elif isinstance(error, Compacted):
        more = {"first": error.first}
    elif isinstance(error, WrongHistory):
        headers = {"Grampus-Seen": f"{error.history}:{error.revision}"}
    return problem(kind_of(error), str(error), address(request.scope), problems, headers, more)


def _invalid_request(request: Request, error: Exception) -> Response:
    assert isinstance(error, RequestValidationError)
    return _grampus_error(request, convert_pydantic_error(error))


def _http_exception(request: Request, error: Exception) -> Response:
    assert isinstance(error, HTTPException)
    kind, path = _OF_STATUS.get(error.status_code, "malformed"), request.scope["path"]
    if is_airflow_path(path) and kind in ("not-found", "method-not-allowed"):
        # A caller would take 404 to mean that the DAG or run doesn't exist.
        text, allowed = refuse_route(request.method, path), ", ".join(_methods(request))
        return problem(
            "method-not-allowed", text, address(request.scope), headers={"Allow": allowed}
        )
    detail = {
        "not-found": f"there is nothing at {address(request.scope)}",
        "method-not-allowed": f"{request.method} is not allowed at {address(request.scope)}",
    }.get(kind, str(error.detail))
    headers = dict(error.headers or {})
    if kind == "method-not-allowed":
        headers["Allow"] = ", ".join(_methods(request))
    return problem(kind, detail, address(request.scope), headers=headers)


def _methods(request: Request) -> list[str]:
    """Returns the methods that are allowed at the address of the request."""
    found: set[str] = set()
    for method in ("DELETE", "GET", "HEAD", "POST", "PUT"):
        scope = {**request.scope, "method": method}
        if any(route.matches(scope)[0] is Match.FULL for route in request.app.routes):
            found.add(method)
    if "GET" in found:
        found.add("HEAD")  # See `http/head_requests.py`.
    return sorted(found)


def _internal_error(request: Request, error: Exception) -> Response:
    detail = "unexpected error in the server; its log has the details"
    return problem("internal", detail, address(request.scope))


#: Problems that any write can have.
WRITES = ("stopped", "unknown-outcome", "version-mismatch")


def responses(*kinds: str) -> dict[int | str, dict[str, Any]]:
    """Describes the problems of a route for OpenAPI: `kinds`, and those that every route has."""
    every = (
        "unauthorized", "forbidden", "method-not-allowed", "misdirected", "wrong-cluster",
        "overloaded", "no-quorum", "internal", "invalid-input",
    )  # fmt: skip
    described: dict[int | str, dict[str, Any]] = {}
    for kind in dict.fromkeys((*kinds, *every)):
        status, title = KINDS[kind]
        before = described.get(status)
        text = f"{before['description']}; or `{kind}`: {title}" if before else f"`{kind}`: {title}"
        schema = {"$ref": "#/components/schemas/ProblemDocument"}
        described[status] = {"description": text, "content": {MEDIA: {"schema": schema}}}
    return dict(sorted(described.items(), key=lambda item: int(item[0])))
