"""Finds the published readers that would fail once a dataset is partitioned."""

from __future__ import annotations

import posixpath
from collections.abc import Iterator
from contextlib import suppress
from functools import cache, partial

import msgspec
from msgspec import Struct

from grampus.domain.flow.own_partitions import daily, find_dates
from grampus.domain.validation.dated_reads import check_reads, datasets_to_check, find_ticks_among
from grampus.domain.workflow import Workflow, read_workflow
from grampus.errors import Forbidden, NotFound
from grampus.sdk.answers import WorkflowInfo
from grampus.sdk.answers.datasets import DatasetFile
from grampus.sdk.datasets.parts import dataset_path
from grampus.sdk.http.documents import Documents
from grampus.sdk.http.naming import segment

#: Among so many files, one usually lies in a partition.
_SAMPLED_FILES = 20


class _User(Struct):
    workflow: str


def describe_failing_readers(api: Documents, name: str, version: int) -> Iterator[str]:
    """Yields a line for each such read in the workflows that the caller may see."""
    path, find = dataset_path(name), cache(partial(_find_workflow, api))
    with suppress(Forbidden):  # A token may be limited to the routes that converting needs.
        users = dict.fromkeys(each.workflow for each in api.items(f"{path}/workflows", _User))
        readers = [x for x in map(find, users) if x and name in datasets_to_check(x)]
        if not readers:
            return
        files = api.pages(f"{path}/versions/{version}/files", DatasetFile, {}, limit=_SAMPLED_FILES)
        example = max((posixpath.dirname(file.path) for file in files), key=len, default="")
        writers = {name: find_ticks_among(list(filter(None, map(find, users))), name, find)}
        for reader in readers:
            dates = find_dates(reader, reader, find) or daily(reader)
            for problem in check_reads(reader, dates, {name: example}, writers):
                yield f"after the conversion, dates of {reader.name} would fail: {problem.message}"


def _find_workflow(api: Documents, name: str) -> Workflow | None:
    """Returns None if it is hidden, or was written by a newer release."""
    with suppress(NotFound, Forbidden, msgspec.ValidationError):
        info = api.get(f"/workflows/{segment(name)}", WorkflowInfo)
        return read_workflow(msgspec.json.encode(info.definition))
    return None
