"""Loads a project's DAGs. A trial run reads the files, because the packages, variables and
connections that they need are on the workers."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

import msgspec

from grampus.domain.airflow.facts import FileFacts, Settings
from grampus.domain.airflow.tasks import plain_name
from grampus.domain.airflow.versions import why_unsupported
from grampus.errors import GrampusError, InvalidInput, NotFound, Problem, Refused
from grampus.http_client.attempt_client import is_outage
from grampus.http_client.transport import Transport
from grampus.sdk.answers import DagFinding, DagReport
from grampus.sdk.deploying.airflow import notes
from grampus.sdk.deploying.airflow.assets import asset_notes, check_replaced_schedules
from grampus.sdk.deploying.airflow.changed_dates import CHANGED_DATES, changed_dates
from grampus.sdk.deploying.airflow.config import read_config
from grampus.sdk.deploying.airflow.container_files import Setting, find_settings, names_in_env_file
from grampus.sdk.deploying.airflow.earlier_runs import earlier_runs_note
from grampus.sdk.deploying.airflow.file import AirflowFile, environment_of, read_airflow_file
from grampus.sdk.deploying.airflow.folders import folders_of
from grampus.sdk.deploying.airflow.home_choice import HomeChoice, homes_in
from grampus.sdk.deploying.airflow.home_layout import check_loops, find_layout
from grampus.sdk.deploying.airflow.other_settings import (
    OTHER_SETTINGS,
    date_findings,
    notes_about,
    unapplied,
)
from grampus.sdk.deploying.airflow.packages import (
    FREEZE_ADVICE,
    Packages,
    packages_of,
    pinning_advice,
)
from grampus.sdk.deploying.airflow.problems import blocking_problems
from grampus.sdk.deploying.airflow.repository import Repository
from grampus.sdk.deploying.airflow.translation import (
    READING_TASK,
    Folder,
    Verdict,
    reading_workflow,
    translate,
)
from grampus.sdk.loading.dag_files import AIRFLOW_FILE
from grampus.sdk.loading.loaded import Loaded
from grampus.sdk.loading.project.tree import Project
from grampus.sdk.loading.required_files import with_digests
from grampus.sdk.operations.cluster import ClusterOperations
from grampus.sdk.operations.outputs import OutputOperations
from grampus.sdk.operations.recent_runs import StartedRuns
from grampus.sdk.operations.starts import StartOperations
from grampus.sdk.pools import Pools
from grampus.system.text_files import display_path

_PATIENCE_S = 3600
#: How long the servers may stay silent meanwhile. Installing packages can keep a node very busy.
_SILENCE_S = 300
_NO_ANSWER = "the server isn't responding; still waiting"


@dataclass
class Dags:
    #: Those that can be deployed.
    loaded: list[Loaded] = field(default_factory=list)
    reports: list[DagReport] = field(default_factory=list)
    #: Why the others can't.
    problems: list[Problem] = field(default_factory=list)
    #: The files that were read, relative to the root.
    files: set[str] = field(default_factory=set)

    def refusal(self) -> str:
        if not self.loaded:
            return "none of the DAGs can be deployed"
        count = f"{len(self.loaded)} of {len(self.reports)}"
        return f"{count} DAGs can be deployed: to leave out the others, add --skip-refused"

    def check_gone(self, gone: list[tuple[str, str]]) -> list[tuple[str, str]]:
        """Raises InvalidInput if pruning could delete a DAG that was only left out. Returns the
        names and files of the workflows that don't come from DAG files."""
        left_out = {each.workflow for each in self.reports if not each.deployable}
        for name, file in gone:
            # It may have moved into a file that can't be imported.
            if name in left_out or "" in left_out:
                text = f"--prune would delete {name}, which may only be refused: fix the DAGs below"
                raise InvalidInput([Problem(f"{text}, or omit --prune", file), *self.problems])
        return [(name, file) for name, file in gone if file not in self.files]


class DagReader(StartOperations, OutputOperations, ClusterOperations):
    def __init__(self, transport: Transport, started: StartedRuns) -> None:
        super().__init__(transport)
        self._started = started

    def load(
        self, project: Project, progress: Callable[[str], None], members: Mapping[str, str | None]
    ) -> Dags:
        """`members` has the bundle of each workflow that the project has deployed."""
        file = read_airflow_file(project.root)
        packages = packages_of(file, project.root, project.notes)
        folder, bundle = _pack(project, file, packages)
        choice = HomeChoice(
            project.file.name,
            file.home,
            find_layout(project.root, bundle, folder.settings, folder.env),
            self._deployed_homes(members),
            self.workers(),
        )
        folder = replace(folder, home=choice.home)
        reading = Loaded(reading_workflow(folder), bundle, project.root)
        try:
            files = self._read_dags(reading, progress)
        except Refused:
            if not (packages.is_complete or packages.has_default):
                progress(f"the newest libraries may not work with your Airflow: {FREEZE_ADVICE}")
            raise
        library = files[0].library if files else ""
        if text := library and why_unsupported(library, file.airflow, folder.settings.untested):
            raise InvalidInput([Problem(text, display_path(str(project.root / AIRFLOW_FILE)))])
        check_replaced_schedules(files, folder)
        if text := _version_note(project.root, file, packages, library):
            project.notes.append(Problem(text))
        pools = {*project.file.pools, *(pool.name for pool in Pools(self._transport).list())}
        workflows = {each.name for each in self.workflows(brief=True)}
        names = {folder.workflow_name(dag.id) for each in files for dag in each.dags}
        joining = (self.workflow(name).definition for name in names & workflows - set(members))
        choice = replace(
            choice,
            deployed={*choice.deployed, *homes_in(joining)},
            workers=self.workers(),
        )
        folder, assumed = (
            replace(folder, pools=pools, workflows=workflows, home=choice.home),
            folder.home,
        )
        if folder.home != assumed and choice.layout.paths:
            files = self._read_dags(
                Loaded(reading_workflow(folder), bundle, project.root), progress
            )
        files = [self._with_changed_dates(each, folder, file.env) for each in files]
        others = unapplied(find_settings(project.rule), folder.env, file.env)
        project.notes += notes_about(others, with_dates=not folder.lists(OTHER_SETTINGS, ""))
        files = [_with_other_settings(each, others, folder) for each in files]
        if CHANGED_DATES in file.accepted:
            text = f"after this deployment, remove {CHANGED_DATES} from `accept`"
            project.notes.append(Problem(f"{text}, so that the next change doesn't go unnoticed"))
        dags = collect(project, files, folder, bundle)
        choice.check({task.group for each in dags.loaded for task in each.workflow.tasks})
        project.notes += map(Problem, check_loops(folder.home, bundle))
        project.notes += map(Problem, choice.notes())
        return dags

    def _deployed_homes(self, members: Mapping[str, str | None]) -> set[str]:
        """Reads one DAG of each deployment."""
        homes: dict[str | None, set[str]] = {}
        for name, bundle in members.items():
            if bundle and not homes.get(bundle):
                with suppress(NotFound):
                    homes[bundle] = homes_in([self.workflow(name).definition])
        return set().union(*homes.values())

    def _with_changed_dates(
        self, file: FileFacts, folder: Folder, explicit: Collection[str]
    ) -> FileFacts:
        dags = list(file.dags)
        for index, dag in enumerate(dags):
            if dag.timetable and (name := folder.workflow_name(dag.id)) in folder.workflows:
                deployed = self.workflow(name).definition
                if found := changed_dates(dag, folder.env, explicit, deployed):
                    dags[index] = msgspec.structs.replace(dag, findings=(*dag.findings, found))
        return msgspec.structs.replace(file, dags=tuple(dags))

    def _read_dags(self, reading: Loaded, progress: Callable[[str], None]) -> list[FileFacts]:
        id = self.submit_trial(reading, priority=1000).id
        progress(f"reading the DAG files on a worker, in run {id}")
        try:
            self._wait_for_reading(id, progress)
        except BaseException:
            with suppress(GrampusError):
                self.cancel(id)
            raise
        if (task := self.task(id, READING_TASK)).state != "SUCCEEDED":
            raise Refused(f"the DAG files can't be read: {task.reason}. See: grampus run logs {id}")
        for warning in self.run(id).warnings:
            if warning.text.startswith("/"):  # It's about a path of the home.
                progress(warning.text)
        return msgspec.convert(self.result(id, READING_TASK)["files"], list[FileFacts])

    def _wait_for_reading(self, id: str, progress: Callable[[str], None]) -> None:
        deadline, said = time.monotonic() + _PATIENCE_S, ""
        answered = time.monotonic()
        while time.monotonic() < deadline:
            try:
                with suppress(TimeoutError):
                    self.wait(id, 15)
                    return
                tasks = self.explain(id).tasks
            except GrampusError as error:
                if not is_outage(error) or time.monotonic() - answered > _SILENCE_S:
                    raise
                if said != _NO_ANSWER:
                    progress(said := _NO_ANSWER)
                time.sleep(1)
                continue
            answered = time.monotonic()
            for task in tasks:
                for reason in task.reasons[:1] if task.state not in ("STARTING", "RUNNING") else ():
                    if reason.code != said:
                        progress(reason.text)
                    said = reason.code
        raise Refused(f"no worker has read the DAG files within an hour: see grampus run show {id}")


def _with_other_settings(file: FileFacts, settings: list[Setting], folder: Folder) -> FileFacts:
    dags = []
    for dag in file.dags:
        findings = (*dag.findings, *date_findings(dag, settings, folder.env))
        dags.append(msgspec.structs.replace(dag, findings=findings))
    return msgspec.structs.replace(file, dags=tuple(dags))


def _version_note(root: Path, file: AirflowFile, packages: Packages, library: str) -> str:
    """Returns a warning if the DAGs may run on other versions than they do today, or ""."""
    if packages.is_complete:
        return ""
    if packages.has_default:
        return (
            f"you haven't pinned Airflow, so your DAGs run on {library} with the newest providers."
            f" To keep the versions that you use today, {pinning_advice(root, file.airflow)}"
        )
    return (
        "providers and libraries that you haven't pinned get their newest versions. To keep those"
        f" that you use today, {FREEZE_ADVICE}, or add Airflow's constraints file"
    )


def _pack(project: Project, file: AirflowFile, packages: Packages) -> tuple[Folder, bytes]:
    root = project.root
    config = read_config(file, root, project.notes)
    dags, plugins = folders_of(file, config, root, project.notes)
    whole = project.whole
    paths = dict.fromkeys(
        [*sorted(whole.files_for(root / dags), key=str), *(whole.matches(".airflowignore") or ())]
    )
    paths[root / AIRFLOW_FILE] = None
    project.notes += map(Problem, Repository(root).warn_of_ignored(dags, project.rule))
    bundle, problems = whole.pack(frozenset(paths), tuple(packages.files.items()))
    if problems or bundle is None:
        at = display_path(str(root / AIRFLOW_FILE))
        raise InvalidInput(
            [x if Path(x.file or "").exists() else replace(x, file=at) for x in problems]
        )
    if names_in_env_file(root / ".env") - file.env.keys():
        text = f"isn't used: put the variables that your tasks need under `env` in {AIRFLOW_FILE}"
        project.notes.append(Problem(text, display_path(str(root / ".env"))))
    untested = "untested_version" in file.accepted
    folder = Folder(
        Settings(
            file.airflow,
            dags,
            file.paths,
            file.prefix,
            untested,
            plugins=plugins,
            include_deferred=tuple(map(plain_name, file.include_deferred)),
            assets=True,
            schedules=file.schedules,
        ),
        requires=packages.requires,
        python=file.interpreter,
        env=environment_of(file, paths, config.env),
        bundle=whole.digests(bundle).whole,
        groups=file.groups,
        accept=file.accepted,
    )
    (pinned,) = with_digests(reading_workflow(folder).tasks, whole.digests(bundle))
    return replace(folder, requires=pinned.requires), bundle


def collect(project: Project, files: list[FileFacts], folder: Folder, bundle: bytes) -> Dags:
    if not (verdicts := translate(files, folder)):
        text = f"no file here creates a DAG: set `dags` in {AIRFLOW_FILE} to the right folder"
        path = project.root / folder.settings.dags
        if ignored := [each for each in (path, *path.parents) if project.rule.is_ignored(each)]:
            line = f"!{ignored[-1].relative_to(project.root).as_posix()}/"
            text = f"git ignores this folder. To deploy it, add the line `{line}` to .grampusignore"
        raise InvalidInput([Problem(text, display_path(str(path)))])
    dags, library = Dags(files={file.path for file in files}), files[0].library
    for verdict in verdicts:
        path = project.root / verdict.file
        dags.reports.append(_report(verdict, folder, display_path(str(path)), library))
        if verdict.workflow:
            dags.loaded.append(Loaded(verdict.workflow, bundle, path))
    dags.problems = blocking_problems(dags.reports)
    project.notes += map(Problem, notes.minor_differences(verdicts))
    project.notes += map(Problem, notes.missing_variables(files, project.root))
    project.notes += map(Problem, notes.read_variables(verdicts))
    project.notes += map(Problem, notes.lost_emails(verdicts, folder))
    project.notes += map(Problem, notes.dags_left_out(files, has_home=folder.home is not None))
    if folder.home is None:
        project.notes += map(Problem, notes.missing_homes(files))
    has_new = any(each.workflow.name not in folder.workflows for each in dags.loaded)
    if has_new and (text := earlier_runs_note(bundle)):
        project.notes.append(Problem(text))
    project.notes += map(Problem, asset_notes(verdicts, folder))
    project.notes += map(Problem, notes.next_steps(verdicts, folder))
    return dags


def _report(verdict: Verdict, folder: Folder, file: str, library: str) -> DagReport:
    dag = verdict.dag.id if verdict.dag else ""
    # `default_args` often gives all tasks the same finding.
    same: dict[str, DagFinding] = {}
    for each in verdict.findings:
        new = DagFinding(
            text=each.text, line=each.line, tasks=[], difference=each.difference,
            accepted=folder.accepts(each, dag),
        )  # fmt: skip
        same.setdefault(each.text, new).tasks.extend([each.task] if each.task else [])
    is_refused = not all(each.difference for each in verdict.findings)
    return DagReport(
        dag=dag,
        workflow=dag and folder.workflow_name(dag),
        file=file,
        line=verdict.dag.line if verdict.dag else None,
        status="refused" if is_refused else "differs" if same else "same",
        deployable=verdict.workflow is not None,
        findings=list(same.values()),
        airflow=folder.settings.airflow,
        library=library,
    )
