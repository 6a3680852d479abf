"""Reads the home that an Airflow task gets with its assignment."""

from __future__ import annotations

from grampus.domain.airflow.homes import GivenHome, folder_of, project_of, trial_home
from grampus.ledger.deployments.queries import source_of
from grampus.ledger.homes import queries
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.queries import RunQueries


class GivenHomes:
    def __init__(self, reads: RunQueries) -> None:
        self._reads = reads
        #: For each project: a DAG with its newest files, and the revision at which that was read.
        self._newest: dict[str, tuple[Graph | None, int]] = {}

    def forget(self) -> None:
        """Call it when a workflow is published or deleted."""
        self._newest.clear()

    def read(
        self, run: str, version: int, graph: Graph, is_trial: bool
    ) -> tuple[GivenHome | None, str]:
        """Returns the home, if the run has one, and why the attempt has to fail, or ""."""
        if not (project := project_of(graph.tasks)):
            source = "" if is_trial else source_of(self._reads, graph.workflow.name)
            is_placed = source and queries.read_home(self._reads.database, source).disk
            is_left_out = is_placed and self._newest_of(source)[0] is not None
            return GivenHome(
                "", "", graph.workflow.bundle or "", {}, 0
            ) if is_left_out else None, ""
        db = self._reads.database
        if is_trial:
            folder, revision = trial_home(run), 0
            row = queries.read_home(db, folder)
        elif queries.belongs_to(db, graph.workflow.name, version, project):
            row = queries.read_home(db, project)
            newest, revision = self._newest_of(project)
            folder, graph = folder_of(project, row.number), newest or graph
        else:
            return None, f"only DAGs of the project {project} can use its home: run grampus deploy"
        if not row.disk:
            return None, f"its home was deleted with the project {project}: start a new run"
        step, bundle = graph.tasks[0].airflow, graph.workflow.bundle or ""
        links = step.home.links if step and step.home else {}
        was_used, is_busy = queries.was_used(db, row), queries.is_busy(db, project)
        return GivenHome(row.disk, folder, bundle, links, revision, was_used, is_busy), ""

    def _newest_of(self, project: str) -> tuple[Graph | None, int]:
        if project in self._newest:
            return self._newest[project]
        db = self._reads.database
        revision = db.value("SELECT value FROM meta WHERE key = 'revision'")
        graphs = (self._reads.graph(*each) for each in queries.deployed_versions(db, project))
        newest = next((each for each in graphs if each and project_of(each.tasks) == project), None)
        self._newest[project] = newest, revision
        return newest, revision
