"""Converts errors to and from their form on a connection: an exit code, which gives the class, and
a text.

Errors of `errors.NOT_ADMITTED` also have a name, so that the other side raises exactly the same
class.
"""

from __future__ import annotations

from grampus.domain.cluster.bucket import BucketUnavailable
from grampus.domain.cluster.copying import StillCopying
from grampus.errors import (
    NOT_ADMITTED,
    GrampusError,
    NotFound,
    Refused,
    ServerUnreachable,
    UsageError,
    name_of,
)
from grampus.rpc.wire.codec import FailureDetails

#: Longest text of an error response, in characters.
_MAX_TEXT_CHARS = 4096


class RemoteError(GrampusError):
    """The other side failed to answer a request because of an internal error."""


#: Other errors that keep their class.
_BY_KIND: dict[str, type[GrampusError]] = {
    "bucket-unavailable": BucketUnavailable,
    "still-copying": StillCopying,
}
_BY_EXIT_CODE: dict[int, type[GrampusError]] = {
    kind.exit_code: kind for kind in (UsageError, ServerUnreachable, Refused, NotFound)
}


def to_details(error: GrampusError, frame_limit: int) -> FailureDetails:
    """Returns the error in the form for the other side. The text is shortened to fit into a frame
    of `frame_limit` bytes.
    """
    text = str(error)[: min(_MAX_TEXT_CHARS, frame_limit // 8)]
    text = text.encode("utf-8", "replace").decode("utf-8")
    kind = next((key for key, each in _BY_KIND.items() if isinstance(error, each)), name_of(error))
    return FailureDetails(error.exit_code, text, kind)


def from_details(details: FailureDetails) -> GrampusError:
    """Returns the exception for an error that the other side sent."""
    named = _BY_KIND.get(details.kind) or NOT_ADMITTED.get(details.kind)
    return (named or _BY_EXIT_CODE.get(details.exit_code, RemoteError))(details.text)
