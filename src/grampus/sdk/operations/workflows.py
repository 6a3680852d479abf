"""Operations on workflows: apply, list, pause and delete them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING

from grampus.sdk.answers import Applied, WorkflowInfo, WorkflowVersion
from grampus.sdk.http.naming import as_list, segment, utc_text
from grampus.sdk.operations.base import Operations

if TYPE_CHECKING:
    from grampus.sdk.loading.load import Loaded


class WorkflowOperations(Operations):
    """Workflows, and how they and services are applied."""

    def apply(self, what: object) -> list[Applied]:
        """Publishes workflows and services as new versions, along with the files that they need.

            client.apply("flows/nightly.yaml")
            client.apply(words)  # a function with @workflow or @service

        Either all of them are published or none. A service's replicas are updated afterwards: see
        `Service.wait`.

        `what`: a file or folder that declares workflows or services, or a single function. Any
            workflows that the function starts are applied first.

        Raises InvalidInput or Refused, listing every problem.
        """
        from grampus.sdk.loading.load import load, load_workflow

        if isinstance(what, str | Path):
            return self.apply_all(load(Path(what)))
        loaded = load_workflow(what)
        return self.apply_all([*loaded.started(), loaded])

    def apply_all(self, loaded: Sequence[Loaded]) -> list[Applied]:
        """Applies workflows and services that `grampus.sdk.loading.load` has returned: all of them,
        or none. Uploads their files first."""
        from grampus.sdk.publishing.publish import publish

        return publish(self._transport, loaded)

    def apply_loaded(self, loaded: Loaded) -> Applied:
        """Like `apply_all`, for one workflow or service."""
        return self.apply_all([loaded])[0]

    def _apply_to_start(self, loaded: Sequence[Loaded]) -> list[Applied]:
        """Like `apply_all`, but raises Refused if that would replace a version that was deployed,
        applied, or started from another folder."""
        from grampus.sdk.publishing.publish import publish

        return publish(self._transport, loaded, to_start=True)

    def _store_bundle(self, loaded: Loaded) -> None:
        """Uploads the bundle of a workflow, unless the server has it already."""
        from grampus.sdk.publishing.server import Server

        Server(self._transport).store_bundles([loaded])

    def workflows(
        self,
        *,
        tags: str | Sequence[str] = (),
        owners: str | Sequence[str] = (),
        brief: bool = False,
    ) -> Iterator[WorkflowInfo]:
        """Yields all workflows, sorted by name.

        `tags`, `owners`: only the workflows that have all of them.
        `brief`: lets the server leave the tasks out of each definition, which is much faster."""
        query = {"tag": as_list(tags) or None, "owner": as_list(owners) or None}
        view = {"view": "brief" if brief else None}
        return self._api.pages("/workflows", WorkflowInfo, {**query, **view})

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

    def pause_workflow(
        self, name: str, *, until: datetime | None = None, force: bool = False
    ) -> None:
        """Pauses a workflow: until `resume_workflow`, new runs stay QUEUED, and runs that haven't
        started a task are PAUSED. The others continue.

        `until` and `force` are as for `pause_schedule`."""
        query = {"until": utc_text(until), "force": force or None}
        self._api.post(f"/workflows/{segment(name)}/pause", object, query=query)

    def resume_workflow(self, name: str) -> None:
        """Resumes a paused workflow."""
        self._api.do("POST", f"/workflows/{segment(name)}/resume")

    def delete_workflow(self, name: str) -> None:
        """Deletes a workflow and all its versions. Raises Refused while it has active runs."""
        self._api.do("DELETE", f"/workflows/{segment(name)}", idempotent=False)
