"""Publishes workflows and services in one request."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from msgspec.structs import replace

from grampus.errors import (
    Forbidden,
    GrampusError,
    InvalidInput,
    OutcomeUnknown,
    Problem,
    TooLarge,
    VersionMismatch,
)
from grampus.http_client.problems import RefusedParts
from grampus.http_client.transport import Transport
from grampus.sdk.answers import Applied
from grampus.sdk.loading.loaded import Loaded
from grampus.sdk.publishing.code_checks import check_code
from grampus.sdk.publishing.notebook_params import with_written_params
from grampus.sdk.publishing.refusals import (
    NOTHING,
    locate_error,
    locate_items,
    refusal,
    with_outcome,
)
from grampus.sdk.publishing.server import Server, folder_id


def publish(
    transport: Transport, loaded: Sequence[Loaded], *, to_start: bool = False
) -> list[Applied]:
    """See `Client.apply_all`. With `to_start`, the last one is about to be started, and none may
    replace production."""
    server = Server(transport, folder_id(loaded[-1]) if to_start else "")
    loaded = [with_written_params(transport, each) for each in loaded]
    code = check_code(server, loaded)
    if len(loaded) > 1:
        answers = _publish_several(server, loaded, code.errors)
    elif code.errors:
        raise InvalidInput(code.errors)
    else:
        server.store_bundles(loaded)
        answers = [_publish_one(server, each) for each in loaded]
    return [
        replace(each, note="\n".join([*each.note.splitlines(), *code.notes.get(each.name, ())]))
        for each in answers
    ]


def _publish_one(server: Server, loaded: Loaded) -> Applied:
    try:
        return server.apply_one(loaded)
    except GrampusError as error:
        raise locate_error(loaded, error) from None


def _publish_several(
    server: Server, loaded: Sequence[Loaded], known: list[Problem]
) -> list[Applied]:
    """`known`: errors that were found already. The server is then only asked for further ones."""
    lacking = {(each.file, each.line) for each in known if each.field == "bundle"}
    sent = [each for each in loaded if each.places.get("bundle") not in lacking]
    server.store_bundles(sent)
    try:
        answers = server.apply_all(sent, dry_run=bool(known)) if sent else []
    except (InvalidInput, RefusedParts) as error:
        with suppress(Forbidden):  # A token may be limited to publishing.
            server.check_versions(sent)
        problems = [*known, *locate_items(error.problems, sent)]
        is_invalid = known or isinstance(error, InvalidInput)
        failure = InvalidInput(problems) if is_invalid else refusal(problems)
        raise with_outcome(failure, NOTHING) from None
    except VersionMismatch as error:
        with suppress(Forbidden):
            server.check_versions(sent)
        raise with_outcome(error, NOTHING) from None
    except TooLarge as error:
        raise with_outcome(error, f"{NOTHING}: apply fewer files at once") from None
    except OutcomeUnknown as error:
        text = "all were published, or none; it is safe to apply them again"
        raise with_outcome(error, text) from None
    if known:
        raise with_outcome(InvalidInput(known), NOTHING)
    return answers
