"""Operations on projects and versions: deploy, compare and roll back."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from grampus.errors import Refused
from grampus.sdk.answers import (
    Applied,
    Deployment,
    DeploymentChange,
    Origin,
    WorkflowDiff,
    WorkflowRollback,
    WorkflowVersion,
)
from grampus.sdk.http.naming import segment
from grampus.sdk.operations.recent_runs import StartedRuns
from grampus.sdk.operations.workflows import WorkflowOperations
from grampus.system.user_folders import state_folder_from_env

if TYPE_CHECKING:
    from grampus.sdk.loading.loaded import Loaded


class DeploymentOperations(WorkflowOperations):
    """Projects, and the history of their workflows."""

    _started: StartedRuns

    def deploy(
        self,
        folder: str | Path = ".",
        *,
        source: str | None = None,
        dry_run: bool = False,
        prune: bool = False,
        take_over: bool = False,
        yes: bool = False,
        skip_refused: bool = False,
        skip_unchanged: bool = False,
        progress: Callable[[str], None] | None = None,
        on_joining: Callable[[Deployment], object] | None = None,
        on_new_files: Callable[[list[str]], object] | None = None,
    ) -> Deployment:
        """Deploys the project whose root is `folder`: all of it, or nothing.

        `source`: its name, in place of the one in `grampus.yaml`.
        `dry_run`: returns the plan with the differences, and changes nothing.
        `prune`: deletes what the project has deployed and no longer declares.
        `take_over`: accepts workflows that belong to another project, and replaces an unrelated
            project with the same name.
        `yes`: deploys an older commit, prunes even where that looks like a mistake, and sends new
            files without calling `on_new_files`.
        `skip_refused`: leaves out the Airflow DAGs that can't be deployed.
        `skip_unchanged`: doesn't import the files that are the same as last time, with all that
            they read. Only use it in a program that hasn't imported or configured their libraries.
        `progress`: is called with messages while a worker reads Airflow DAGs.
        `on_joining`: is first called with the plan, if a workflow would begin to write a dataset
            that another project writes. To stop the deployment, raise an exception.
        `on_new_files`: is first called with the files that would be uploaded for the first time, if
            the project's last deployment sent only some of its files. Default: refuse them.
        Raises InvalidInput or Refused."""
        from grampus.sdk.deploying.airflow.dags import DagReader
        from grampus.sdk.deploying.deploy import deploy
        from grampus.sdk.deploying.reading import open_project
        from grampus.sdk.loading.project.import_cache import ImportCache
        from grampus.sdk.publishing.new_files import refuse_new_files

        project = open_project(Path(folder), source)
        if skip_unchanged:
            folder = state_folder_from_env(os.environ) / "imports"
            project.imports = ImportCache(folder, project.root)
        reader = DagReader(self._transport, self._started)
        return deploy(
            self._transport, project, dry_run=dry_run, prune=prune, take_over=take_over,
            confirmed=yes, skip_refused=skip_refused, on_joining=on_joining,
            on_new_files=on_new_files or refuse_new_files,
            load_dags=lambda known: reader.load(project, progress or (lambda text: None), known),
        )  # fmt: skip

    def diff_workflow(
        self, name: str, from_version: int | None = None, to_version: int | None = None
    ) -> WorkflowDiff:
        """Returns the differences between two versions of a workflow or service. The defaults are
        the newest version, and the one before it."""
        query = {"from": from_version, "to": to_version}
        return self._api.get(f"/workflows/{segment(name)}/diff", WorkflowDiff, query)

    def version_origin(self, name: str, version: int) -> Origin | None:
        """Returns where a version of a workflow or service comes from, or None if that is not
        known. For a run, pass its `workflow` and `version`."""
        # This reads one row, and not the definition, which can be large.
        query = {"limit": 1, "before": version + 1}
        found = self._api.items(f"/workflows/{segment(name)}/versions", WorkflowVersion, query)
        return found[0].origin if found and found[0].version == version else None

    def roll_back_deployment(
        self, source: str, *, dry_run: bool = False, take_over: bool = False
    ) -> Deployment:
        """Undoes the latest deployment of the project named `source`: all of it, or nothing. Call
        it again to go further back. Pools and alert rules stay as they are."""
        path = f"/sources/{segment(source)}"
        found = self._api.get(path, dict[str, Any])
        body = {"after": found["number"], "dry_run": dry_run, "take_over": take_over}
        work = len(found["members"]) // 20
        return self._api.post(f"{path}/rollback", Deployment, body, idempotent=False, work=work)

    def roll_back_workflow(self, name: str, version: int | None = None) -> WorkflowRollback:
        """Republishes an earlier version of a workflow, including its code. The default is the
        previous version. After a rollback, it is the version before the restored one."""
        body = {"version": version or self._previous_version(name)}
        return self._api.post(f"/workflows/{segment(name)}/rollback", WorkflowRollback, body)

    def _previous_version(self, name: str) -> int:
        limit = None
        for each in self.versions(name):
            if each.trial or (limit is not None and each.version > limit):
                continue
            if limit is not None and each.version < limit:
                return each.version
            if limit is None and not self._exists(name):
                return each.version  # A deleted workflow comes back as it was.
            limit = (each.origin and each.origin.restored) or each.version
        raise Refused(f"{name} has no earlier version; see grampus workflow versions {name}")

    def _exists(self, name: str) -> bool:
        from grampus.sdk.publishing.server import Server

        return Server(self._transport).find_workflow(name) is not None

    def _compare(self, loaded: Sequence[Loaded]) -> list[DeploymentChange]:
        """Returns how loaded workflows differ from their newest versions."""
        from grampus.sdk.deploying.deploy import compare
        from grampus.sdk.loading.project.file import ProjectFile
        from grampus.sdk.loading.project.tree import Project

        project = Project.around(loaded[0].source.parent)
        plan = compare(self._transport, loaded, project.file if project else ProjectFile(""))
        return [each for each in plan.items if each.kind != "pool"]

    def _record_origins(self, loaded: Sequence[Loaded], answers: Sequence[Applied]) -> None:
        from grampus.sdk.deploying.deploy import record_origins

        record_origins(self._transport, loaded, answers)
