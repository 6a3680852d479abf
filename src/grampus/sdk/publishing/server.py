"""The requests with which definitions and their bundles are stored."""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from contextlib import AbstractContextManager, suppress
from functools import partial
from typing import Any

import msgspec
from msgspec import Struct

from grampus import ids
from grampus.domain.definition.origin import STARTED_FROM_HEADER
from grampus.domain.definition.version import OLDEST_DEFINITIONS
from grampus.domain.previous_release import with_marks
from grampus.domain.required_version import describe_new_features, required_apply_version
from grampus.domain.workflow import Workflow
from grampus.errors import GrampusError, NotFound, Problem, VersionMismatch
from grampus.http_client.transport import Transport, encode_json, time_to_check
from grampus.sdk.answers import Applied, WorkflowInfo
from grampus.sdk.http.documents import API, Documents
from grampus.sdk.http.naming import segment
from grampus.sdk.http.versions import UPGRADE, cluster_version, needing
from grampus.sdk.loading.loaded import Loaded, ProjectName
from grampus.sdk.loading.project.file import read_project_file
from grampus.sdk.publishing.new_files import Source, check_unconfirmed
from grampus.sdk.publishing.refusals import NOTHING, refusal, with_outcome
from grampus.system.portable import relative_name
from grampus.system.project_root import find_root


class _AllApplied(Struct):
    items: list[Applied]


class _Bundle(Struct):
    files: list[str]


def needing_features(api: Documents, workflow: Workflow) -> AbstractContextManager[None]:
    """Like `needing`, for a request that contains a definition."""
    return needing(api, required_apply_version(workflow), partial(describe_new_features, workflow))


def as_text(path: str) -> str:
    return os.fsencode(path).decode(errors="replace")


def _project_around(loaded: Loaded) -> ProjectName | None:
    """Jobs and model services aren't loaded with their project's files, so they don't name one."""
    is_apart = loaded.bundle is None or loaded.workflow.is_job
    if is_apart and (root := find_root(loaded.source.parent)) is not None:
        with suppress(GrampusError):
            return ProjectName(read_project_file(root).name, root)
    return None


def folder_id(loaded: Loaded) -> str:
    """Identifies the project of a file, or else its folder, without giving away the path."""
    folder, machine = find_root(loaded.source.parent) or loaded.source.parent, b""
    with suppress(OSError), open("/etc/machine-id", "rb") as file:
        machine = file.read()
    return ids.content_hash(machine + os.fsencode(os.path.realpath(folder)))


class Server:
    def __init__(self, transport: Transport, started_from: str = "") -> None:
        """`started_from` is the `folder_id` of a file that is published only to be started."""
        self._transport = transport
        self._headers = {STARTED_FROM_HEADER: started_from} if started_from else None
        self.api = Documents(transport)

    def has_bundle(self, hash: str) -> bool:
        path = f"{API}/bundles/{hash}"
        return self._transport.request("HEAD", path, allow_missing=True).status_code != 404

    def bundle_files(self, hash: str) -> list[str]:
        return self.api.get(f"/bundles/{hash}/files", _Bundle).files

    def source(self, name: str) -> Source:
        return self.api.get(f"/sources/{name}", Source)

    def store_bundles(self, loaded: Iterable[Loaded]) -> None:
        """Uploads the bundles that the server does not have yet. Raises Refused if they have files
        that a deployment has to ask about first."""
        by_bundle = {each.bundle: each for each in loaded if each.bundle is not None}
        hashes = {bundle: ids.content_hash(bundle) for bundle in by_bundle}
        missing = [bundle for bundle, hash in hashes.items() if not self.has_bundle(hash)]
        check_unconfirmed(self, [by_bundle[bundle] for bundle in missing])
        for bundle in missing:
            from grampus.http_client.transfers import upload

            on_sent = partial(self._transport.on_upload, len(bundle))
            upload(self._transport, f"{API}/bundles/{hashes[bundle]}", bundle, on_sent)

    def find_workflow(self, name: str) -> WorkflowInfo | None:
        """Returns the newest version of a workflow or service."""
        try:
            return self.api.get(f"/workflows/{segment(name)}", WorkflowInfo)
        except NotFound:
            return None

    def check_versions(self, loaded: Sequence[Loaded]) -> None:
        """Raises VersionMismatch if the cluster is too old for any of these workflows. Its own
        error about an unknown field would read like a typo."""
        needs = [required_apply_version(each.workflow) for each in loaded]
        if max(needs, default=0) <= OLDEST_DEFINITIONS:
            return
        known = cluster_version(self.api)
        if problems := [
            each.locate(Problem(f"{describe_new_features(each.workflow, known)}, {UPGRADE}"))
            for each, needed in zip(loaded, needs, strict=True)
            if needed > known
        ]:
            raise with_outcome(refusal(problems, VersionMismatch), NOTHING) from None

    def project_file(self, loaded: Loaded) -> dict[str, Any]:
        """Returns the fields that say where it is declared, if that is in a project."""
        if (project := loaded.project or _project_around(loaded)) is None:
            return {}
        file = as_text(relative_name(loaded.source, project.root))
        return {"project": project.name, "file": file}

    def apply_all(self, loaded: Sequence[Loaded], *, dry_run: bool) -> list[Applied]:
        """Publishes all definitions or none."""
        items = [
            {
                "definition": msgspec.Raw(with_marks(each.workflow.content())),
                "replicas": each.replicas,
            }
            | self.project_file(each)
            for each in loaded
        ]
        body = encode_json({"items": items, "dry_run": dry_run})
        return self.api.post(
            "/workflows:batch", _AllApplied, body=msgspec.Raw(body),
            headers=self._headers, work=time_to_check(body),
        ).items  # fmt: skip

    def apply_one(self, loaded: Loaded) -> Applied:
        path = "/workflows"
        definition = with_marks(loaded.workflow.content())
        body: dict[str, Any] = {"definition": msgspec.Raw(definition), **self.project_file(loaded)}
        if loaded.workflow.service is not None:
            path, body["replicas"] = "/services", loaded.replicas
        with needing_features(self.api, loaded.workflow):
            work = time_to_check(definition)
            return self.api.post(path, Applied, body=body, headers=self._headers, work=work)
