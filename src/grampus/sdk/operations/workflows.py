"""Operations on workflows: apply, list, pause and delete them."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from grampus import ids
from grampus.errors import InvalidInput, NotFound, VersionMismatch
from grampus.sdk.answers import Applied, ClusterInfo, WorkflowInfo, WorkflowVersion
from grampus.sdk.http.author import author_header
from grampus.sdk.http.documents import API
from grampus.sdk.http.naming import segment
from grampus.sdk.http.transport import time_to_check
from grampus.sdk.operations.base import Operations

if TYPE_CHECKING:
    from grampus.sdk.loading.load import Loaded


class WorkflowOperations(Operations):
    """Workflows, and how they and services are applied."""

    def apply(self, what: object) -> list[Applied]:
        """Applies workflows and services: stores them on the server as a new version, with the
        files they need. The replicas of a service are updated afterwards: see `Service.wait`.

            client.apply("flows/nightly.yaml")
            client.apply(words)  # a function with @workflow or @service

        `what`: the path of a file or folder that declares workflows or services, or one function:
            workflows that it starts are applied first.
        All are checked before the first one is applied. Raises InvalidInput with all problems.
        """
        from grampus.sdk.loading.load import load, load_workflow

        if isinstance(what, str | Path):
            return [self.apply_loaded(loaded) for loaded in load(Path(what))]
        loaded = load_workflow(what)
        return [self.apply_loaded(each) for each in (*loaded.started(), loaded)]

    def apply_loaded(self, loaded: Loaded) -> Applied:
        """Applies a workflow or service that `grampus.sdk.loading.load` has returned. Uploads its
        files first."""
        self._store_bundle(loaded)
        path = "/workflows"
        definition = loaded.workflow.content()
        body: dict[str, Any] = {"definition": msgspec.Raw(definition)}
        if loaded.workflow.service is not None:
            path, body["replicas"] = "/services", loaded.replicas
        try:
            return self._api.post(
                path, Applied, body=body, headers=author_header(), work=time_to_check(definition)
            )
        except NotFound as error:
            raise VersionMismatch(
                "the server that answered does not support services: install the newest Grampus on"
                " every server"
            ) from error
        except InvalidInput as error:
            from grampus.domain.required_version import (
                describe_new_features,
                required_apply_version,
            )

            # If the server supports the whole workflow, it has refused it for another reason, such
            # as a missing password.
            needed = required_apply_version(loaded.workflow)
            if needed == 1 or self._api.get("/cluster", ClusterInfo).apply_version >= needed:
                raise
            new = describe_new_features(loaded.workflow, 1)
            raise VersionMismatch(
                f"{new}, which the server that answered may be too old for ({error}): install the"
                " newest Grampus on every server"
            ) from error

    def _store_bundle(self, loaded: Loaded) -> None:
        """Uploads the bundle of a workflow, unless the server has it already."""
        if loaded.bundle is None:
            return
        path = f"{API}/bundles/{ids.content_hash(loaded.bundle)}"
        if self._transport.request("HEAD", path, allow_missing=True).status_code == 404:
            headers = {"Content-Type": "application/octet-stream"}
            self._transport.request("PUT", path, content=loaded.bundle, headers=headers)

    def workflows(self) -> Iterator[WorkflowInfo]:
        """Yields all workflows, sorted by name."""
        return self._api.pages("/workflows", WorkflowInfo)

    def workflow(
        self, name: str, version: int | None = None, *, passwords: bool = False
    ) -> WorkflowInfo:
        """Returns a workflow: its newest version, or the given one. Raises NotFound.

        `passwords`: URLs in the definition have their passwords, as another cluster needs them."""
        return self._api.get_definition(
            f"/workflows/{segment(name)}", WorkflowInfo, {"version": version}, passwords
        )

    def versions(self, name: str) -> Iterator[WorkflowVersion]:
        """Yields the versions of a workflow, newest first, also those of trials. Raises
        NotFound."""
        return self._api.pages(f"/workflows/{segment(name)}/versions", WorkflowVersion)

    def pause_workflow(self, name: str) -> None:
        """Pauses a workflow: new runs stay QUEUED until `resume_workflow`. Active runs continue."""
        self._api.do("POST", f"/workflows/{segment(name)}/pause")

    def resume_workflow(self, name: str) -> None:
        """Ends the pause of a workflow."""
        self._api.do("POST", f"/workflows/{segment(name)}/resume")

    def delete_workflow(self, name: str) -> None:
        """Deletes a workflow with all versions. Raises Refused while runs of it are active."""
        self._api.do("DELETE", f"/workflows/{segment(name)}", idempotent=False)
