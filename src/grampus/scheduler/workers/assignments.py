"""Builds assignments: messages with all data that a worker needs to run an attempt, such as the
task, its params and its inputs.

The data is read from the ledger by primary key, on the event loop. An attempt is assigned only
after its start is committed, so this data is already in the ledger. Values that are too large for
an assignment become blobs, which are stored on a thread before the assignment is sent.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from functools import cache
from importlib.util import find_spec
from typing import NamedTuple, Protocol

import msgspec
from msgspec.structs import replace

from grampus.domain.datasets.versions import GivenDataset
from grampus.domain.definition.held import describe_hold
from grampus.domain.flow.calls import input_name
from grampus.domain.flow.elements import (
    FIRST_ELEMENT,
    ITEM_INPUT,
    element_index,
    element_number,
    task_index,
)
from grampus.domain.graph import read_by_servers, read_by_tasks, references_of, unsure_upstream
from grampus.domain.large_params import MARK
from grampus.domain.previous_release import task_with_marks
from grampus.domain.run import INLINE_LIMIT, Encoding, Value
from grampus.domain.schedules.window import Window
from grampus.domain.secrets.secret import SecretNames
from grampus.domain.spark import SPARK_SECRET
from grampus.domain.templates.references import References
from grampus.domain.training.engines import ENGINE_SECRET
from grampus.domain.training.job_files import max_kept, splits_files
from grampus.domain.values.columns import MAX_SPLIT_ELEMENTS
from grampus.domain.values.export import is_export
from grampus.domain.workbench import is_interpreter, setup_in
from grampus.domain.worker_task import for_worker
from grampus.domain.workflow import (
    NOTE_INPUT,
    Http,
    Notebook,
    Python,
    Score,
    Shell,
    Sql,
    Task,
)
from grampus.errors import SecretMissing, TooLarge, VaultLocked
from grampus.ids import content_hash
from grampus.ledger.access.queries import has_users, hides_data_by_default
from grampus.ledger.airflow.queries import read_position
from grampus.ledger.apply_versions import CONVERTED_VERSION
from grampus.ledger.bookings.queries import read_membership
from grampus.ledger.bucket.queries import read_setting
from grampus.ledger.calls.queries import CallArguments, read_arguments
from grampus.ledger.isolation.queries import is_isolation_on, team_of_run
from grampus.ledger.models.queries import explain_rejection, run_model, version_files
from grampus.ledger.notes.queries import run_note
from grampus.ledger.notes.rights_queries import refuse_note
from grampus.ledger.outputs.exports import export_inputs
from grampus.ledger.runs.airflow_waits import current_task
from grampus.ledger.runs.apply.rows.partial_rows import passes_exception
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import read_covered, read_window
from grampus.ledger.runs.queries.work.arguments import large_params, passed_inputs, passed_names
from grampus.ledger.runs.queries.work.elements import encoded_item
from grampus.ledger.runs.queries.work.looks import read_look
from grampus.ledger.runs.queries.work.member_files import read_member_files
from grampus.ledger.runs.queries.work.task_inputs import input_value
from grampus.ledger.runs.queries.work.tracking import file_archives, files_before_resume
from grampus.ledger.vault.queries import is_earlier, runs_earlier_note
from grampus.protocol import Assign, Invocation, MakeEnvironment, ModelFiles, Register
from grampus.scheduler.core.decisions import RequestEnvironment, SendAssign
from grampus.scheduler.leader_threads import run_on_thread
from grampus.scheduler.workers.cache_offers import make_offer
from grampus.scheduler.workers.endpoint_contexts import EndpointContexts
from grampus.scheduler.workers.given_datasets import (
    AssignedDatasets,
    may_get_many,
    read_assigned,
)
from grampus.scheduler.workers.given_dates import DatesReader
from grampus.scheduler.workers.given_homes import GivenHomes
from grampus.scheduler.workers.later_uses import LaterUses, has_later_readers, may_lose_changes
from grampus.scheduler.workers.package_pins import read_scope
from grampus.scheduler.workers.sharing_runs import SharingRuns

#: Maximum total size of the inputs in one assignment, in bytes. Further inputs are sent as blobs.
MAX_INLINE_INPUT_BYTES = 64 * 1024
#: Maximum number of tasks and elements whose files one attempt gets.
MAX_ARCHIVES = 1_000
_MAX_CACHED = 4096
#: Maximum number of sets of secrets that are kept decrypted.
_MAX_CACHED_SECRETS = 64
#: Minimum timeout in ms of the last attempt of a task that polls.
MIN_LOOK_MS = 10_000


class SecretReader(Protocol):
    """The part of `server.vault.vault.Vault` that is used here."""

    def read(
        self,
        workflow: str,
        names: Iterable[str],
        defaulted: tuple[str, ...] = (),
        for_notes: tuple[str, ...] = (),
        scopes: tuple[tuple[str, str], ...] | None = None,
        is_earlier: bool = False,
    ) -> dict[str, str]: ...
    def is_locked(self) -> bool: ...


class UsedTasks(NamedTuple):
    """The tasks that templates use, by index."""

    #: Tasks whose output the templates use.
    outputs: tuple[int, ...]
    #: Tasks that may have ended without success.
    unsure: tuple[int, ...]
    #: Names of the tasks whose files the templates use.
    folders: tuple[str, ...]
    #: Says which params the attempt needs.
    references: References


def _used_tasks(graph: Graph, index: int, used: References) -> UsedTasks:
    task = graph.task(index)
    names = unsure_upstream(task, {up: graph.tasks[graph.index[up]] for up in task.after})
    unsure = sorted(names.intersection((*used.outputs, *used.states)))
    return UsedTasks(
        tuple(graph.index[name] for name in used.outputs),
        tuple(graph.index[name] for name in unsure),
        used.folders,
        References(all_params=True) if task.dynamic == "driver" else used,
    )


class RunContext(NamedTuple):
    """The data that all tasks of a run share."""

    workflow: str
    version: int
    params: bytes
    window: Window
    graph: Graph
    is_trial: bool
    #: A bound call has started it.
    is_called: bool
    covered: int | None


@cache
def _has_mlflow() -> bool:
    if find_spec("mlflow") is None:
        return False
    from grampus.tasks.installer.extras import has_packages, unsupported_versions

    return has_packages("mlflow") and not unsupported_versions("mlflow")


class AssignmentBuilder:
    def __init__(
        self,
        queries: RunQueries,
        keep_blob: Callable[[bytes], str],
        contexts: EndpointContexts,
        now: Callable[[], int],
        vault: SecretReader | None = None,
        registrations: Callable[[], Mapping[int, Register]] = dict,
    ) -> None:
        """`keep_blob` stores bytes durably in the blob store and returns their hash. Without a
        `vault` there are no secrets. `now` returns the wall time in ms."""
        self._now = now
        self._queries, self._registrations = queries, registrations
        self._keep_blob = keep_blob
        #: Blobs of built assignments that are not stored yet, by hash.
        self._new_blobs: dict[str, bytes] = {}
        self._storing = asyncio.Lock()
        self._contexts = contexts
        self._vault = vault
        #: None if it has to be read again.
        self._has_users: bool | None = None
        self._hides_data = False
        self._runs: OrderedDict[str, RunContext] = OrderedDict()
        self._specs: OrderedDict[tuple[str, int, int], tuple[bytes, UsedTasks]]
        self._specs = OrderedDict()
        self._later_uses = LaterUses(queries)
        self._dates = DatesReader(queries)
        self.sharing = SharingRuns()
        self.homes = GivenHomes(queries)
        self._outlined: dict[tuple[str, int], frozenset[str]] = {}
        self._read: dict[tuple[str, int], tuple[frozenset[str], frozenset[str]]] = {}
        #: Values that were read since the last change of the vault, by workflow and names.
        self._secrets: dict[tuple[str, SecretNames, bool], dict[str, str]] = {}

    def find_long_query(self, order: SendAssign) -> Callable[[RunQueries], AssignedDatasets] | None:
        """Returns the query for an attempt's datasets, if it has to run on another thread."""
        run = self._run(order.run)
        if run is None or not run.graph.has_datasets:
            return None
        if not may_get_many(self._queries, run.graph, order.run, order.index):
            return None
        return lambda queries: read_assigned(queries, run.graph, order.run, order.index)

    def build(
        self, order: SendAssign, team: str = "", assigned: AssignedDatasets | None = None
    ) -> Assign | None:
        """Returns the assignment of an attempt, or None if it cannot be sent.

        That is the case if the run was deleted, because then the attempt has ended already, and if
        the secrets of the task were locked after it was placed. Then the worker requests the
        attempt again after the next Sync. Call `store_blobs` before the assignment is sent."""
        run = self._run(order.run)
        if run is None:
            return None
        secrets, refusal = dict[str, str](), describe_hold(run.graph.workflow)
        if (used := run.graph.secrets_of(order.index)).names:
            if used.for_notes and has_users(self._queries):
                chosen = setup_in(run.params).scopes if is_interpreter(run.workflow) else {}
                used = replace(used, scopes=tuple(sorted(chosen.items())))
            try:
                secrets = self._secrets_for(run.workflow, used, self._is_earlier(run, order))
            except VaultLocked:
                return None
            except (SecretMissing, TooLarge) as error:
                refusal = str(error)
        spec, named = self._spec(run, order.index)
        seen, home = "", None
        if run.graph.is_looking(order.index):
            spec, seen = self._look(spec, order)
        if run.graph.is_airflow:
            seen = msgspec.json.encode(
                read_position(self._queries, order.run, order.index)
            ).decode()
            home, why = self.homes.read(order.run, run.version, run.graph, run.is_trial)
            refusal = refusal or why
            current = current_task(self._queries.database, run.graph, order.run, order.index)
            if current.slots != run.graph.task(order.index).slots:
                declared = msgspec.json.decode(spec, type=Task)
                spec = msgspec.json.encode(msgspec.structs.replace(declared, slots=current.slots))
        states = {up: self._queries.task_state(order.run, up) for up in named.unsure}
        task = run.graph.task(order.index)
        workflow, context = run.graph.workflow, None
        if task.endpoint is not None:
            context = self._contexts.make(workflow, order.run, order.token)
        inputs = self._inputs(order, run.graph, named.outputs, states) if named.outputs else {}
        if order.index >= FIRST_ELEMENT and task.map is not None and task.airflow is None:
            item = self._item(order.run, order.index)
            if item is None:
                return None
            inputs[ITEM_INPUT] = item
        if task.dynamic == "called":
            arguments = read_arguments(self._queries, order.run, order.index)
            if arguments is None:
                return None
            inputs = self._inputs_of_call(arguments)
        elif (run.is_called or MARK in run.params) and (
            passed := passed_inputs(self._queries, order.run, named.references)
        ):
            inputs = self._within_limit(inputs | passed)
        if MARK in run.params and isinstance(task.action, Python | Notebook):  # For `context()`.
            inputs |= large_params(self._queries, order.run, References(all_params=True))
        if task.spark is not None:
            secrets = {**secrets, SPARK_SECRET: self._contexts.spark_token(task.spark)}
        if isinstance(task.action, Notebook) and task.action.path is not None:
            note = run_note(self._queries, order.run, task_index(order.index))
            inputs |= {} if note is None else {NOTE_INPUT: note}
            if has_users(self._queries) and (why := refuse_note(
                self._queries, order.run, task_index(order.index), run.workflow, task.action.path
            )):  # fmt: skip
                secrets, refusal = {}, why
        model = self._model(order.run, order.index, task)
        if model is None and isinstance(task.action, Score):
            refusal = refusal or explain_rejection(self._queries, task.action.model, run.workflow)
        files: dict[str, str] = {}
        member_files: dict[str, str] = {}
        file_warnings: list[str] = []
        for name in named.folders:
            files |= file_archives(self._queries, run.graph, order.run, name, MAX_ARCHIVES + 1)
            members = read_member_files(self._queries, order.run, name)
            member_files |= members.archives
            refusal = refusal or members.loss
            if members.doubt:
                file_warnings.append(members.doubt)
        if sum(map(bool, files.values())) + len(member_files) > MAX_ARCHIVES:
            files, member_files = {}, {}
            refusal = f"it would get the files of more than {MAX_ARCHIVES:,} elements"
        datasets: tuple[GivenDataset, ...] = ()
        dataset_warnings: tuple[str, ...] = ()
        if run.graph.has_datasets:
            datasets, unknown, dataset_warnings, new_blobs = assigned or read_assigned(
                self._queries, run.graph, order.run, order.index
            )
            self._new_blobs.update(new_blobs)
            refusal = refusal or unknown
        api = None
        if is_export(run.workflow):
            inputs = self._within_limit(export_inputs(self._queries, order.run))
            refusal = refusal if inputs else "it has been deleted"
        elif isinstance(task.action, (Shell, Python, Notebook)):
            api = self._contexts.make_access(order.run, order.token, self._knows_users())
        read_results, read_files = self._readers(run)
        later_uses = b""
        if may_lose_changes(run.graph.workflow, task, inputs.values()):
            later_uses = self._later_uses.find(order.run, run.version, run.graph, order.index)
        file_dates = None
        if workflow.bundle is not None:
            file_dates = self._dates.read(run.workflow, run.version, self._now(), self._new_blobs)
        is_last_step = False
        if task.reuse == "run":
            is_last_step = self.sharing.add(order.run, workflow, order.session) == task.name
        assign = Assign(
            order.session,
            order.n,
            Invocation(
                run=order.run, workflow=run.workflow, version=run.version,
                task=run.graph.label(order.index),
                attempt=order.attempt, fencing_token=order.token, spec=spec, params=run.params,
                tick=run.window.end, tz=run.window.tz,
                bundle=workflow.bundle,
                file_dates=file_dates,
                inputs=inputs,
                endpoint=context,
                model=model,
                api=api,
                secrets=secrets,
                refusal=refusal,
                tick_start=run.window.start,
                tick_covered=run.covered,
                states={run.graph.tasks[up].name: state for up, state in states.items()},
                seen=seen,
                is_last_step=is_last_step,
                has_mlflow=_has_mlflow(),
                outlined=self._is_outlined(run, task),
                files=files,
                member_files=member_files,
                file_warnings=tuple(file_warnings),
                result_is_read=task.name in read_results,
                files_are_read=task.name in read_files,
                splits_files=splits_files(task),
                splits_columns=self._splits_columns(task, order.index),
                holds_leftovers=run.is_trial,
                later_uses=later_uses,
                has_later_readers=has_later_readers(workflow, task),
                datasets=datasets,
                dataset_warnings=dataset_warnings,
                home=home,
                team=team,
                bucket=self._closed_bucket(),
                hide_data=self._hides_data if self._knows_users() else None,
                hides_secrets=bool(secrets) and is_isolation_on(self._queries),
                passes_exception=run.is_called and passes_exception(run.graph, order.index),
            ),
        )  # fmt: skip
        if task.requires or model is not None:
            pins = read_scope(self._queries, order.run, order.index)
            assign = replace(assign, invocation=replace(assign.invocation, pins=pins))
        if task.cache and not refusal:
            database, salt = self._queries.database, self._contexts.cache_salt(run.workflow)
            offer = make_offer(database, assign.invocation, run.is_trial, salt, self._now())
            assign = replace(assign, invocation=replace(assign.invocation, cache=offer))
        worker = self._registrations().get(order.session)
        if worker is not None and worker.definitions < CONVERTED_VERSION:
            marked = task_with_marks(spec)
            assign = replace(assign, invocation=replace(assign.invocation, spec=marked))
        return self._with_booking(assign, order, run) if run.graph.booked else assign

    def _splits_columns(self, task: Task, index: int) -> bool:
        return isinstance(task.action, Python) and (element_number(index) or 0) < MAX_SPLIT_ELEMENTS

    def _with_booking(self, assign: Assign, order: SendAssign, run: RunContext) -> Assign | None:
        """Adds what was booked for the attempt. Returns None if it has ended meanwhile."""
        if task_index(order.index) not in run.graph.booked:
            return assign
        found = read_membership(
            self._queries.database, run.graph, order.run, order.index, order.session, order.n
        )
        if found is None:
            return None
        invocation, task = (
            replace(assign.invocation, **found._asdict()),
            run.graph.task(order.index),
        )
        if task.nodes > 1:
            invocation = replace(invocation, worker_paths=self._worker_paths(order))
        if task.engine is not None:
            secret = self._contexts.engine_secret(order.run, found.fencing_token)
            invocation = replace(
                invocation,
                secrets={**invocation.secrets, ENGINE_SECRET: secret},
                hides_secrets=is_isolation_on(self._queries),
            )
        if found.checkpoints and (task.files or task.mlflow or max_kept(task.env)):
            archive, lost = files_before_resume(
                self._queries, order.run, order.index, found.checkpoints, found.checkpoint_origin
            )
            invocation = replace(invocation, earlier_files=archive, lost_attempts=lost)
        return replace(assign, invocation=invocation)

    def _worker_paths(self, order: SendAssign) -> tuple[str, ...]:
        gang, known = task_index(order.index), self._registrations()
        sessions = self._queries.database.query(
            "SELECT session FROM attempt WHERE run = ? AND attempt = ?"
            " AND (task = ? OR task >= ? AND task < ?)",
            (order.run, order.attempt, gang, element_index(gang, 0), element_index(gang + 1, 0)),
        )
        return tuple(sorted({known[each].path for (each,) in sessions if each in known} - {""}))

    async def store_blobs(self) -> None:
        """Stores the blobs of all assignments that were built. Each takes an `fsync`, which must
        not hold up the event loop."""
        if not (self._new_blobs or self._storing.locked()):
            return
        async with self._storing:  # Another caller may be storing a blob that this one needs.
            blobs, self._new_blobs = self._new_blobs, {}
            await run_on_thread(lambda: [self._keep_blob(data) for data in blobs.values()])

    def _make_blob(self, encoding: Encoding, data: bytes) -> Value:
        hash = content_hash(data)
        self._new_blobs[hash] = data
        return Value(encoding, None, hash, len(data))

    def has_locked_secrets(self) -> bool:
        """Returns True if there are secrets that this server cannot decrypt."""
        return self._vault is not None and self._vault.is_locked()

    def forget_users(self) -> None:
        """Call it after each change of users or roles."""
        self._has_users = None

    def forget_secrets(self) -> None:
        """Call it after each change of the vault, before the next assignment is built."""
        self._secrets.clear()

    def _is_earlier(self, run: RunContext, order: SendAssign) -> bool:
        if is_earlier(self._queries, run.workflow, order.run):
            return True
        action = run.graph.task(order.index).action
        path = action.path if isinstance(action, Notebook) else None
        return path is not None and runs_earlier_note(self._queries, order.run, path)

    def _secrets_for(self, workflow: str, used: SecretNames, earlier: bool) -> dict[str, str]:
        """Returns the values of the secrets that a task uses, and no others. They are kept for the
        next attempt, because reading and decrypting takes longer than all the rest of `build`."""
        key = workflow, used, earlier
        values = self._secrets.get(key)
        if values is None:
            if len(self._secrets) >= _MAX_CACHED_SECRETS:
                del self._secrets[next(iter(self._secrets))]
            values = self._secrets[key] = self._read_secrets(*key)
        return values

    def _read_secrets(self, workflow: str, used: SecretNames, earlier: bool) -> dict[str, str]:
        if self._vault is None:
            raise SecretMissing(used.names[0])
        names = [*used.names]
        for name in used.optional:
            with suppress(SecretMissing):
                self._vault.read(workflow, [name], (), used.for_notes, used.scopes, earlier)
                names.append(name)
        # All values are read together, because their total size is limited.
        return self._vault.read(
            workflow, names, used.defaulted, used.for_notes, used.scopes, earlier
        )

    def _model(self, run: str, index: int, task: Task) -> ModelFiles | None:
        """Returns the version of a model that a task uses, or None."""
        action, found = task.action, None
        if task.served is not None and task.served.version is not None:
            found = version_files(self._queries, task.served.model, task.served.version)
        elif isinstance(action, Score):
            found = run_model(self._queries, run, task_index(index))
        return None if found is None else ModelFiles(*found)

    def build_environment(
        self, order: RequestEnvironment, team: str = ""
    ) -> MakeEnvironment | None:
        """Returns the request to make the environment of a task, or None if the run was deleted."""
        run = self._run(order.run)
        if run is None:
            return None
        task, bundle = run.graph.task(order.index), run.graph.workflow.bundle
        name = run.graph.environment_of(order.index, order.run)
        bucket = self._closed_bucket()
        if task.image is not None:
            return MakeEnvironment((), name=name, image=task.image, team=team, bucket=bucket)
        pins = read_scope(self._queries, order.run, order.index)
        if not isinstance(task.action, Score):
            return MakeEnvironment(task.requires, bundle, pins=pins, team=team, bucket=bucket)
        model = self._model(order.run, order.index, task)
        return MakeEnvironment(
            task.requires, bundle, name, model, pins=pins, team=team, bucket=bucket
        )

    def _closed_bucket(self) -> str:
        url = (
            setting.url if self._knows_users() and (setting := read_setting(self._queries)) else ""
        )
        return url.removeprefix("file://") if url.startswith("file://") else ""

    def team_of(self, run: str) -> str:
        return team_of_run(self._queries.database, run) if self._knows_users() else ""

    def _knows_users(self) -> bool:
        if self._has_users is None:
            self._has_users = has_users(self._queries)
            self._hides_data = hides_data_by_default(self._queries)
        return self._has_users

    def forget_run(self, run: str) -> None:
        self._runs.pop(run, None)

    def _run(self, run: str) -> RunContext | None:
        known = self._runs.get(run)
        if known is None:
            row = self._queries.run_inputs(run)
            if row is None:
                return None
            workflow, version, params, tick = row
            graph = self._queries.graph(workflow, version)
            if graph is None:
                return None
            window = read_window(self._queries, run, graph.workflow, tick)
            known = self._runs[run] = RunContext(
                workflow,
                version,
                params,
                window,
                graph,
                self._is_trial(workflow, version),
                passed_names(self._queries, run) is not None,
                read_covered(self._queries, run, graph, window),
            )
            if len(self._runs) > _MAX_CACHED:
                self._runs.popitem(last=False)
        return known

    def _is_trial(self, workflow: str, version: int) -> bool:
        sql = "SELECT trial FROM workflow_version WHERE name = ? AND version = ?"
        return bool(self._queries.database.value(sql, (workflow, version)))

    def _readers(self, run: RunContext) -> tuple[frozenset[str], frozenset[str]]:
        """Returns `read_by_tasks` for the workflow of a run."""
        key = run.workflow, run.version
        if key not in self._read:
            if len(self._read) >= _MAX_CACHED:
                self._read.clear()
            self._read[key] = read_by_tasks(run.graph.workflow)
        return self._read[key]

    def _spec(self, run: RunContext, index: int) -> tuple[bytes, UsedTasks]:
        """Returns the task as JSON, and the tasks that its templates use."""
        index = index if run.graph.is_helper(index) else task_index(index)
        key = (run.workflow, run.version, index)
        known = self._specs.get(key)
        if known is None:
            task = for_worker(run.graph.task(index))
            used = references_of(task)
            known = msgspec.json.encode(task), _used_tasks(run.graph, index, used)
            self._specs[key] = known
            if len(self._specs) > _MAX_CACHED:
                self._specs.popitem(last=False)
        return known

    def _is_outlined(self, run: RunContext, task: Task) -> bool:
        """Returns True if servers may evaluate expressions over the output of a task."""
        if task.batch is not None:
            return True  # The leader finds the elements of a batch in its outline.
        if not run.graph.decided and run.graph.workflow.returns is None:
            return False
        if not isinstance(task.action, Python | Sql | Http):
            return False
        key = run.workflow, run.version
        if key not in self._outlined:
            if len(self._outlined) >= _MAX_CACHED:
                self._outlined.clear()
            self._outlined[key] = read_by_servers(run.graph.workflow)
        return task.name in self._outlined[key]

    def _look(self, spec: bytes, order: SendAssign) -> tuple[bytes, str]:
        """Returns a task that polls, with the timeout of this attempt, and the text that its last
        attempt has reported. The timeout is the rest of the time for which the task may poll."""
        row = read_look(self._queries, order.run, order.index)
        if row is None:
            return spec, ""  # The task has ended meanwhile.
        due, seen = row
        task = msgspec.json.decode(spec, type=Task)
        left = max(due - self._now(), MIN_LOOK_MS)
        return msgspec.json.encode(msgspec.structs.replace(task, timeout=left)), seen

    def _item(self, run: str, index: int) -> Value | None:
        """Returns the element of the list for an element of a `map`; None if the run was
        deleted."""
        found = encoded_item(self._queries, run, index)
        if found is None:
            return None
        encoding, data = found
        if len(data) <= INLINE_LIMIT:
            return Value(encoding, data, None, len(data))
        return self._make_blob(encoding, data)

    def _inputs_of_call(self, arguments: CallArguments) -> dict[str, Value]:
        """Returns the arguments of a dynamic call, and the results that they refer to."""
        encoding, data, blob, size, results = arguments
        own = Value(encoding, None, blob, size) if blob else Value(encoding, data, None, len(data))
        inputs = {ITEM_INPUT: own}
        inputs |= {input_name(at): value for at, value in enumerate(results) if value is not None}
        return self._within_limit(inputs)

    def _within_limit(self, inputs: dict[str, Value]) -> dict[str, Value]:
        """Turns the inputs that don't fit into an assignment into blobs."""
        room = MAX_INLINE_INPUT_BYTES
        for name, value in inputs.items():
            if value.data is not None and value.size > min(room, INLINE_LIMIT):
                inputs[name] = self._make_blob(value.encoding, value.data)
            elif value.data is not None:
                room -= value.size
        return inputs

    def _inputs(
        self, order: SendAssign, graph: Graph, mentioned: Iterable[int], states: Mapping[int, str]
    ) -> dict[str, Value]:
        """Returns the outputs of the given tasks. Values beyond `MAX_INLINE_INPUT_BYTES` become
        blobs."""
        inputs: dict[str, Value] = {}
        room = MAX_INLINE_INPUT_BYTES
        for index in mentioned:
            state = states.get(index, "SUCCEEDED")
            value = input_value(self._queries, order.run, graph, order.index, index, state)
            if value is None:
                continue
            if value.data is not None and value.size > room:
                value = self._make_blob(value.encoding, value.data)
            elif value.data is not None:
                room -= value.size
            inputs[graph.tasks[index].name] = value
        return inputs
