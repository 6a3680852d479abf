"""The methods of `Client().datasets`."""

from __future__ import annotations

import builtins
import os
import sys
import tempfile
import uuid
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.parse import quote

import msgspec

from grampus.datasets.blobs import Damaged
from grampus.datasets.commit import commit
from grampus.datasets.index import read_index, without_replaced
from grampus.datasets.named_folders import require_root
from grampus.datasets.progress import Progress
from grampus.datasets.restore import read_replaced
from grampus.domain.datasets.damage import describe_damage
from grampus.domain.datasets.partition_names import takes_all
from grampus.domain.datasets.records import is_records
from grampus.domain.datasets.versions import MAX_FILES, Content
from grampus.errors import NotFound, Refused, UsageError
from grampus.http_client.transport import Transport
from grampus.sdk.answers.datasets import (
    DatasetFile,
    DatasetInfo,
    DatasetPartition,
    DatasetPut,
    DatasetUndo,
    DatasetVersion,
)
from grampus.sdk.datasets import folders, moved_tables
from grampus.sdk.datasets.addresses import read_address, read_unversioned
from grampus.sdk.datasets.downloads import Download
from grampus.sdk.datasets.lanes import Lanes
from grampus.sdk.datasets.partition_upload import PartitionUpload, list_stored, warn_of_skipped
from grampus.sdk.datasets.parts import WORK_S, Parts, dataset_path
from grampus.sdk.datasets.records import download_records
from grampus.sdk.http.documents import Documents
from grampus.sdk.models.transfer import IGNORE, OnProgress, TransferProgress
from grampus.tasks.reports.run_warnings import warn
from grampus.tasks.reports.stored_paths import mark_stored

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

    To work on some partitions, add their name or a pattern: "sales/day=2027-01-*". A `folder` is
    always the whole dataset's, and the partitions lie inside it.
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
        """Returns the first 100,000 files of a version or its partitions. Raises NotFound."""
        found = self.version(version, run=run)
        address = read_address(version).at(found.version)
        if found.depth is not None:
            address = address._replace(selector=address.selector or "*")
        path, query = f"{address.version_path}/files", {"run": run, **address.query}
        return list(self._api.pages(path, DatasetFile, query, limit=MAX_FILES, size=MAX_FILES))

    def partitions(
        self, version: str, *, run: str | None = None
    ) -> builtins.list[DatasetPartition]:
        """Returns a version's partitions by name, or those that match: "sales/day=2027-*".

        Raises NotFound, and Refused if the version isn't partitioned.
        """
        address = read_address(version)
        query = {"run": run, **address.query}
        return self._api.items(f"{address.version_path}/partitions", DatasetPartition, query)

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

        If you name partitions, or folders of any dataset, the rest of `folder` stays as it is, and
        the result's `size` and `files` are theirs. Raises NotFound if nothing matches.

        `replace`: overwrites a folder that has other content, and deletes its other files. Only
            what differs is downloaded. Without it, such a folder raises Refused.
        """
        address, target, progress = read_address(version), _path(folder), _progress(on_progress)
        require_root(target, address.selector)
        stored = self._api.get(address.version_path, _Stored, {"run": run})
        address = address.at(stored.version)
        run = (stored.trial or None) if run else None  # By now, `last` may be another run.
        if os.environ.get("GRAMPUS_RUN"):
            path = f"/api/v1{_version_path(str(stored))}/reads"
            self._transport.request("POST", path, query={"run": run})
        parts = Parts(self._transport, stored.name, run)

        def download() -> Content:
            if is_records(stored.name):
                if address.selector:
                    raise UsageError(f"records have no partitions: write {stored.name}")
                download_records(target, stored.hash, parts.fetch, replace)
                return stored.content
            request = Download(address, target, replace, progress)
            if stored.depth is None:
                index = without_replaced(read_index(stored.content, parts.fetch))
                index = request.of_folders(index, parts)
            else:
                index = request.of_partitions(list_stored(self._api, address, run), parts)
            moved_tables.check_download(target, index)
            return index.content

        try:
            got = parts.with_repairs(download)
        except Damaged as error:
            self.version(str(stored), run=run)  # It may have expired meanwhile.
            text = describe_damage(stored.name, stored.version, error.blob, error.problem)
            advice = f"To find another version, run: grampus dataset show {stored.name}"
            raise Refused(f"{text}. {advice}") from None
        return msgspec.structs.replace(stored.plain(), size=got.size, files=got.files)

    def put(
        self,
        name: str,
        folder: str | os.PathLike[str],
        *,
        replace: bool = False,
        on_progress: OnProgress = IGNORE,
    ) -> DatasetPut:
        """Adds a folder's content as the next version, and creates the dataset if necessary.

        It uploads only what has changed. Raises Refused while a task writes the dataset, and
        UsageError if a SQLite or DuckDB database in the folder has an unmerged log.

        With "sales/day=2027-01-05" or "sales/*", it replaces the matching partitions that the
        folder has, and keeps all others. A new dataset is then partitioned.

        `replace`: also deletes the matching partitions that the folder lacks. Without it, a
            partitioned dataset's bare name raises Refused if the folder lacks any.
        """
        address, source, progress = read_unversioned(name), _path(folder), _progress(on_progress)
        if takes_all(address.selectors) or not source.is_dir():
            folders.check_source(source)
        latest = None
        with suppress(NotFound):
            latest = self._api.get(address.version_path, _Stored)
        if address.selector or (latest and latest.depth is not None):
            upload = PartitionUpload(self._transport, address, latest, progress)
            added = self._add_partitions(upload, upload.stage(source, replace))
            uploaded = upload.folders
        else:
            added, uploaded = self._put_whole(name, source, latest, progress), [source]
        if added.warning:
            warn(added.warning)
        mark_stored(uploaded)
        if takes_all(address.selectors):
            moved_tables.check_upload(source)
        return added

    def _put_whole(
        self, name: str, source: Path, latest: _Stored | None, progress: Progress
    ) -> DatasetPut:
        parts, base, replaced = Parts(self._transport, name), None, b""
        if latest is not None:
            with suppress(Damaged):  # Then everything is uploaded.
                base = read_index(latest.content, parts.fetch)
                replaced = read_replaced(base, parts.fetch)
        # This also checks the name and your rights, before the folder is read.
        lost = parts.missing(base.blobs if base else ())
        with Lanes(parts) as lanes:
            change = commit(
                name,
                source,
                base,
                lanes.store,
                format=parts.format,
                lost=lost,
                replaced=replaced,
                on_skipped=warn_of_skipped,
                progress=progress,
            ).change
        content = change.content or (latest.content if latest else None)
        assert content is not None
        body = {
            "hash": content.hash, "root": content.data, "size": content.size,
            "files": content.files, "added": change.added,
        }  # fmt: skip
        return parts.patiently(self._adding(f"{dataset_path(name)}/versions", body))

    def _add_partitions(self, upload: PartitionUpload, body: dict[str, Any]) -> DatasetPut:
        added = upload.parts.patiently(self._adding(f"{upload.path}/partitions", body, upload.key))
        return msgspec.structs.replace(added, partitions=upload.counts)

    def convert(self, name: str, *, on_progress: OnProgress = IGNORE) -> DatasetPut:
        """Makes partitions of a dataset's folders, in a new version. Earlier versions stay.

        Their depth is the number of `key=value` levels, or of the stars in "logs/*/*". The data
        passes through a temporary folder. Raises Refused if the dataset changes meanwhile.
        It first warns about the readers that would fail afterwards.
        """
        # Imported here, because other commands need no schedules or templates.
        from grampus.sdk.datasets.converted_readers import describe_failing_readers

        address = read_unversioned(name)
        if not takes_all(address.selectors):
            raise UsageError(f"a dataset is converted as a whole: write {address.name}")
        latest = self.version(address.name)
        upload = PartitionUpload(self._transport, address, latest, _progress(on_progress))
        if latest.depth is not None:
            return DatasetPut(name=latest.name, version=latest.version, created=False)
        upload.check_access()
        for line in describe_failing_readers(self._api, latest.name, latest.version):
            warn(line)
        with tempfile.TemporaryDirectory(prefix="grampus-convert-") as temporary:
            self.get(str(latest), copy := Path(temporary, latest.name), on_progress=on_progress)
            return self._add_partitions(upload, upload.stage_conversion(copy, latest.version))

    def restore(self, version: str) -> DatasetPut:
        """Goes back to an earlier version, such as "shop@40", by adding a new one with its content.

        With "sales@40/day=2027-01-05" or a pattern, only those partitions go back. Raises NotFound,
        and Refused while a task writes the dataset.
        """
        if not (address := read_address(version)).version.isdecimal():
            raise UsageError(f"name the version to go back to, such as {address.at(3)}")
        return self._adding(f"{address.version_path}/restore", None, query=address.query)()

    def undo(self, run: str, *, dry_run: bool = False) -> DatasetUndo:
        """Undoes what a run has written, in all of its datasets at once.

        Of a partitioned dataset, only the run's partitions go back. That also undoes later writes
        to them. Raises NotFound, and Refused while a task writes one of the datasets, or if a
        version has expired. Then nothing has changed.

        `dry_run`: only returns which datasets and runs this would affect.
        """
        path, body = f"/runs/{quote(run, safe='')}/undo-writes", {"dry_run": dry_run}
        return self._api.post(path, DatasetUndo, body, idempotent=dry_run)

    def delete(self, name: str) -> DatasetPut | None:
        """Deletes a dataset with all its versions. Raises NotFound, and Refused while a run uses
        it.

        With partitions, such as "sales/day=2024-*", it adds a version without them, and returns
        that. Raises NotFound if none matches.
        """
        address = read_unversioned(name)
        if address.selector:
            path = f"{dataset_path(address.name)}/drop-partitions"
            return self._adding(path, None, query=address.query)()
        self._api.do("DELETE", dataset_path(address.name), idempotent=False)
        return None

    def _adding(
        self,
        path: str,
        body: dict[str, Any] | None,
        key: str = "",
        query: dict[str, Any] | None = None,
    ) -> Callable[[], DatasetPut]:
        """Returns a request that adds at most one version, however often it is sent."""
        headers = {"Idempotency-Key": key or uuid.uuid4().hex}

        def add() -> DatasetPut:
            added = self._api.post(
                path, DatasetPut, body, query=query, headers=headers, work=WORK_S
            )
            if added.trial and added.created:
                text = f"{added.name}@{added.version} is private to the trial {added.trial}"
                print(f"grampus: {text}, so the real dataset didn't change", file=sys.stderr)
            return added

        return add


def _plain_name(name: str) -> str:
    if read_unversioned(name).selector:
        raise UsageError(
            f"this applies to a whole dataset. For {name}, use partitions() or files()"
        )
    return name


def _version_path(version: str) -> str:
    return read_address(version).version_path


def _path(folder: str | os.PathLike[str]) -> Path:
    if not os.fspath(folder):  # `Path` would take it for the working directory.
        raise UsageError("the folder's path is empty")
    return Path(folder).expanduser()


def _progress(on_progress: OnProgress) -> Progress:
    def report(step: str, done: int, total: int) -> None:
        if total:
            on_progress(TransferProgress(_STEPS[step], done, total))

    return report
