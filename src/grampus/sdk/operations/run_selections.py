"""Cancels or deletes all runs that match a filter, page by page."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Any

import msgspec

from grampus.errors import NotFound, VersionMismatch
from grampus.sdk.answers import RunsChanged
from grampus.sdk.http.documents import Documents
from grampus.sdk.http.versions import UPGRADE, cluster_version

#: Servers below this apply version may lack the routes.
_NEEDED_VERSION = 16


class _Page(msgspec.Struct):
    count: int
    workflows: list[str]
    skipped: int
    reason: str
    first: str | None
    next: str | None


def change_runs(
    api: Documents,
    path: str,
    query: Mapping[str, Any],
    confirm: Callable[[RunsChanged], bool] | None,
    on_progress: Callable[[RunsChanged], object] | None,
) -> RunsChanged:
    """See `Client.cancel_runs`."""
    done, first = RunsChanged(), None
    if confirm is not None:
        counted = RunsChanged()
        for page in _pages(api, path, {**query, "dry_run": "true"}, None):
            counted, first = _add(counted, page), first or page.first
        if not (counted.count and confirm(counted)):
            return done
    for page in _pages(api, path, query, first):
        done = _add(done, page)
        if on_progress is not None:
            on_progress(done)
    return done


def _pages(
    api: Documents, path: str, query: Mapping[str, Any], cursor: str | None
) -> Iterator[_Page]:
    while True:
        try:
            page = api.post(path, _Page, query={**query, "cursor": cursor})
        except NotFound as error:
            if "there is nothing at" in str(error) and cluster_version(api) < _NEEDED_VERSION:
                raise VersionMismatch(f"this selects runs by filters, {UPGRADE}") from error
            raise
        yield page
        if (cursor := page.next) is None:
            return


def _add(before: RunsChanged, page: _Page) -> RunsChanged:
    return RunsChanged(
        count=before.count + page.count,
        workflows=tuple(sorted({*before.workflows, *page.workflows})),
        skipped=before.skipped + page.skipped,
        reason=before.reason or page.reason,
    )
