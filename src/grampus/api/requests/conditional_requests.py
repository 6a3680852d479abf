"""Implements If-Match and If-None-Match for keys (RFC 9110, section 13.1).

Rule: the tag of a key is its `mod_revision`, which is unique to each write. A weak tag is therefore
treated like a strong one; proxies weaken tags when they compress an answer. A tag that is not a
revision matches no key.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from grampus.api.problems import HttpProblem
from grampus.api.schemas.keys.keys import key_answer
from grampus.cluster.server_side.server import ClusterServer
from grampus.errors import InvalidInput, Problem
from grampus.ledger.keys.commands import Compare, GetDone, GetOp, Op, Origin, TxnDone
from grampus.ledger.keys.values import KeyValue

#: Maximum length of these headers, in characters.
MAX_HEADER_LENGTH = 512
_TAG = r'(?:W/)?"[\x21\x23-\x7e\x80-\xff]*"'
_TAGS = re.compile(rf"[\s,]*{_TAG}(?:\s*,[\s,]*{_TAG})*[\s,]*\Z")
_TAG_WITH_QUOTES = re.compile(r'"[^"]*"')
_REVISION_TAG = re.compile(r'"(\d{1,19})"')


def split_tags(name: str, text: str) -> list[str]:
    """Returns the tags in the header, each with its quotes and without `W/`; none for `*` and "".

    Raises InvalidInput."""
    if text.strip() in ("", "*"):
        return []
    _check_tags(name, text, "tags of earlier responses in quotes, with commas between them, or *")
    return _TAG_WITH_QUOTES.findall(text)


def _check_tags(name: str, text: str, allowed: str) -> None:
    if not _TAGS.match(text):
        message = "is not a valid condition"
        raise InvalidInput([Problem(message, None, None, f"header.{name}", repr(text), allowed)])


def parse_tags(name: str, text: str) -> list[int] | None:
    """Returns the revisions in the header, newest first, or None for `*`. Raises InvalidInput."""
    if text.strip() == "*":
        return None
    _check_tags(name, text, '"<mod_revision>" in quotes, several with commas, or *')
    return sorted({int(tag) for tag in _REVISION_TAG.findall(text)}, reverse=True)


def is_unchanged(revision: int, if_match: str | None, if_none_match: str | None) -> bool:
    """Returns True if the client already has this revision, so that the answer to a read is 304.

    Raises HttpProblem if `if_match` does not match."""
    if if_match is not None:
        wanted = parse_tags("If-Match", if_match)
        if wanted is not None and revision not in wanted:
            raise HttpProblem("precondition-failed", f"the key is at revision {revision}")
    if if_none_match is None:
        return False
    had = parse_tags("If-None-Match", if_none_match)
    return had is None or revision in had


async def write_if(
    keys: ClusterServer,
    key: bytes,
    op: Op,
    if_match: str | None,
    if_none_match: str | None,
    origin: Origin | None = None,
) -> TxnDone:
    """Carries out `op` if the conditions hold. Otherwise raises HttpProblem with the present key.
    Raises InvalidInput if a header is malformed."""
    conditions = _not_at(key, if_none_match)
    wanted = None if if_match is None else parse_tags("If-Match", if_match)
    if if_match is not None and wanted is None:
        conditions.append(Compare(key, "version", ">", 0))
    # A transaction can compare with only one revision. If the key has another revision of the list
    # by now, the next attempt compares with that one.
    at = None if wanted is None else next(iter(wanted), -1)
    while True:
        one = [] if at is None else [Compare(key, "modified", "=", at)]
        done = await keys.txn([*conditions, *one], (op,), (GetOp(key),), origin=origin)
        if done.succeeded:
            return done
        (got,) = done.results
        assert isinstance(got, GetDone)
        now = got.items[0].modified if got.items else 0
        if wanted is None or now == at or now not in wanted:
            raise condition_failed(key, done.revision, got.items[0] if got.items else None)
        at = now


def _not_at(key: bytes, if_none_match: str | None) -> list[Compare]:
    if if_none_match is None:
        return []
    tags: Sequence[int] | None = parse_tags("If-None-Match", if_none_match)
    if tags is None:
        return [Compare(key, "version", "=", 0)]
    return [Compare(key, "modified", "!=", tag) for tag in tags]


def condition_failed(key: bytes, revision: int, item: KeyValue | None) -> HttpProblem:
    name = key.decode()
    if item is None:
        detail, current = f"{name} does not exist", None
    else:
        current = key_answer(item)
        detail = f"{name} exists, at revision {current.mod_revision}"
    more = {"revision": revision, "current": current}
    return HttpProblem("precondition-failed", detail, more=more)
