"""The methods of `Client().datasets`."""

from __future__ import annotations

import builtins
import os
import re
import sys
import uuid
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.parse import quote

from grampus.datasets.blobs import Damaged
from grampus.datasets.commit import commit
from grampus.datasets.index import read_index, without_replaced
from grampus.datasets.progress import Progress
from grampus.datasets.restore import read_replaced
from grampus.domain.datasets.damage import describe_damage
from grampus.domain.datasets.records import is_records
from grampus.domain.datasets.versions import MAX_FILES, Content
from grampus.errors import NotFound, Refused, UsageError
from grampus.http_client.transport import Transport
from grampus.sdk.answers.datasets import (
    DatasetFile,
    DatasetInfo,
    DatasetPut,
    DatasetUndo,
    DatasetVersion,
)
from grampus.sdk.datasets import folders, moved_tables
from grampus.sdk.datasets.parts import WORK_S, Parts, dataset_path
from grampus.sdk.datasets.records import download_records
from grampus.sdk.http.documents import Documents
from grampus.sdk.models.transfer import IGNORE, OnProgress, TransferProgress
from grampus.tasks.run_warnings import warn
from grampus.tasks.stored_paths import mark_stored

_VERSION = re.compile(r"([^@]+)(?:@([0-9]{1,15}|latest))?")
_STEPS = {"reading": "reading", "storing": "uploading", "fetching": "downloading"}


class _Stored(DatasetVersion, frozen=True, kw_only=True):
    hash: str
    root: bytes | None

    @property
    def content(self) -> Content:
        return Content(self.hash, self.root, self.size, self.files)

    def plain(self) -> DatasetVersion:
        return DatasetVersion(**{f: getattr(self, f) for f in DatasetVersion.__struct_fields__})


class Datasets:
    """Manages datasets, the named folders that tasks use with `reads` and `writes`.

        client.datasets.put("shop", "data")
        client.datasets.get("shop@41", "copy")

    Where a method takes a `version`, pass "shop@41", or "shop" for the latest one. Pass a trial's
    ID as `run` to see its private versions, or an atomic run's to see its drafts. In a task, all
    methods see what its run sees.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._api = Documents(transport)

    def list(self, *, run: str | None = None) -> builtins.list[DatasetInfo]:
        """Returns all datasets by name."""
        return self._api.items("/datasets", DatasetInfo, {"run": run})

    def show(self, name: str, *, run: str | None = None) -> DatasetInfo:
        """Returns a dataset with its versions, and who wrote and read each. Raises NotFound."""
        return self._api.get(dataset_path(_plain_name(name)), DatasetInfo, {"run": run})

    def version(self, version: str, *, run: str | None = None) -> DatasetVersion:
        """Returns one version. Raises NotFound."""
        return self._api.get(_version_path(version), DatasetVersion, {"run": run})

    def files(self, version: str, *, run: str | None = None) -> builtins.list[DatasetFile]:
        """Returns the files of a version by path. Raises NotFound."""
        query = {"run": run, "limit": MAX_FILES}
        return self._api.items(f"{_version_path(version)}/files", DatasetFile, query)

    def get(
        self,
        version: str,
        folder: str | os.PathLike[str],
        *,
        replace: bool = False,
        run: str | None = None,
        on_progress: OnProgress = IGNORE,
    ) -> DatasetVersion:
        """Downloads a version into a folder, and returns which one it was.

        The folder changes only once the download is complete. If it is interrupted, the next call
        continues it. In a task, the version becomes part of the run's lineage.

        `replace`: overwrites a folder that has other content, and deletes its other files. Only
            what differs is downloaded. Without it, such a folder raises Refused.
        """
        stored = self._api.get(_version_path(version), _Stored, {"run": run})
        run = (stored.trial or None) if run else None  # By now, `last` may be another run.
        if os.environ.get("GRAMPUS_RUN"):
            path = f"/api/v1{_version_path(str(stored))}/reads"
            self._transport.request("POST", path, query={"run": run})
        parts = Parts(self._transport, stored.name, run)

        def download() -> None:
            if is_records(stored.name):
                download_records(_path(folder), stored.hash, parts.fetch, replace)
                return
            index = without_replaced(read_index(stored.content, parts.fetch))
            folders.download(_path(folder), index, parts.fetch, replace, _progress(on_progress))
            moved_tables.check_download(_path(folder), index)

        try:
            parts.with_repairs(download)
        except Damaged as error:
            self.version(str(stored), run=run)  # It may have expired meanwhile.
            text = describe_damage(stored.name, stored.version, error.blob, error.problem)
            advice = f"To find another version, run: grampus dataset show {stored.name}"
            raise Refused(f"{text}. {advice}") from None
        return stored.plain()

    def put(
        self, name: str, folder: str | os.PathLike[str], *, on_progress: OnProgress = IGNORE
    ) -> DatasetPut:
        """Adds a folder's content as the next version, and creates the dataset if necessary.

        It uploads only what has changed. Raises Refused while a task writes the dataset, and
        UsageError if a SQLite or DuckDB database in the folder has an unmerged log.
        """
        source, parts, base = _path(folder), Parts(self._transport, _plain_name(name)), None
        folders.check_source(source)
        replaced = b""
        with suppress(NotFound, Damaged):  # Then everything is uploaded.
            latest = self._api.get(_version_path(name), _Stored)
            base = read_index(latest.content, parts.fetch)
            replaced = read_replaced(base, parts.fetch)
        # This also checks the name and your rights, before the folder is read.
        lost = parts.missing(base.blobs if base else ())
        progress = _progress(on_progress)
        change = commit(
            name,
            source,
            base,
            parts.store,
            format=parts.format,
            lost=lost,
            replaced=replaced,
            on_skipped=lambda path: warn(f"left out {path}, which is a socket or a named pipe"),
            progress=progress,
        ).change
        content = change.content or latest.content
        body = {
            "hash": content.hash, "root": content.data, "size": content.size,
            "files": content.files, "added": change.added,
        }  # fmt: skip
        added = parts.patiently(self._adding(f"{dataset_path(name)}/versions", body))
        if added.warning:
            warn(added.warning)
        mark_stored([source])
        moved_tables.check_upload(source)
        return added

    def restore(self, version: str) -> DatasetPut:
        """Goes back to an earlier version, such as "shop@40", by adding a new one with its content.

        Raises NotFound, and Refused while a task writes the dataset.
        """
        if (path := _version_path(version)).endswith("/latest"):
            raise UsageError(f"name the version to go back to, such as {version.split('@')[0]}@3")
        return self._adding(f"{path}/restore", None)()

    def undo(self, run: str, *, dry_run: bool = False) -> DatasetUndo:
        """Takes all datasets that a run has written back to before it, in one step.

        That also undoes later writes to them. Raises NotFound, and Refused while a task writes one
        of them, or if a version has expired. Then nothing has changed.

        `dry_run`: only returns which datasets and runs this would affect.
        """
        path, body = f"/runs/{quote(run, safe='')}/undo-writes", {"dry_run": dry_run}
        return self._api.post(path, DatasetUndo, body, idempotent=dry_run)

    def delete(self, name: str) -> None:
        """Deletes a dataset with all its versions. Raises NotFound, and Refused while a run uses
        it."""
        self._api.do("DELETE", dataset_path(_plain_name(name)), idempotent=False)

    def _adding(self, path: str, body: dict[str, Any] | None) -> Callable[[], DatasetPut]:
        """Returns a request that adds at most one version, however often it is sent."""
        headers = {"Idempotency-Key": uuid.uuid4().hex}

        def add() -> DatasetPut:
            added = self._api.post(path, DatasetPut, body, headers=headers, work=WORK_S)
            if added.trial and added.created:
                text = f"{added.name}@{added.version} is private to the trial {added.trial}"
                print(f"grampus: {text}, so the real dataset didn't change", file=sys.stderr)
            return added

        return add


def _plain_name(name: str) -> str:
    if "@" in name:
        raise UsageError(
            f"this applies to a whole dataset, not to a version: write {name.split('@')[0]}"
        )
    return name


def _version_path(version: str) -> str:
    if (found := _VERSION.fullmatch(str(version))) is None:
        raise UsageError(f"{version!r} is neither a dataset, such as shop, nor a version: shop@41")
    return f"{dataset_path(found[1])}/versions/{found[2] or 'latest'}"


def _path(folder: str | os.PathLike[str]) -> Path:
    if not os.fspath(folder):  # `Path` would take it for the working directory.
        raise UsageError("the folder's path is empty")
    return Path(folder).expanduser()


def _progress(on_progress: OnProgress) -> Progress:
    def report(step: str, done: int, total: int) -> None:
        if total:
            on_progress(TransferProgress(_STEPS[step], done, total))

    return report
