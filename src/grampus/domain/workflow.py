"""The declaration of a workflow, an immutable graph of tasks.

Python and YAML files both become a `Workflow`, which is canonical: two files with the same meaning
give equal values, and therefore the same `content()` bytes. `Task.after` thus contains every
upstream task, including those that only a template refers to, in the order in which the tasks are
declared. Durations are in ms.

A string anywhere in an action (`Shell.command`, `Python.args`, `Http.url`, `Task.env`, ...) is a
Jinja2 template (`templates/template`). In `Python.args`, `Http.json` and the `params` of `Sql` and
`Notebook`, a string that consists of one `{{ expression }}` stands for the value itself, with its
type.
`validation/workflow` checks a workflow.
"""

from __future__ import annotations

from typing import Annotated, Any, Literal, TypeVar

import msgspec
from msgspec import Meta, Struct, field, structs
from msgspec.structs import replace

from grampus.domain.scalars.duration import UNITS

ParamType = Literal[
    "str", "int", "float", "bool", "date", "list", "json", "datetime", "decimal", "dict",
    "duration",
]  # fmt: skip
OnFailure = Literal["stop", "continue"]
Overlap = Literal["allow", "skip", "queue", "cancel_old"]
ScheduleOverlap = Literal[Overlap, "latest"]
Missed = Literal["latest", "none", "all"]
Per = Literal["hour", "day", "week", "month"]

DEFAULT_GROUP = "default"
REPORT_FILE = "report.html"
#: The function of the tasks that turn an argument or an expression into a result.
RESULT_CALL = "grampus.tasks.expressions:result"
#: The function of the tasks that predict a holdout.
HOLDOUT_CALL = "grampus.serving.holdout_task:predict"
#: The function of the tasks that convert a result to a table file.
EXPORT_CALL = "grampus.tasks.tables.export:export"
#: Maximum size of a definition, in bytes.
CONTENT_LIMIT = 8 * 1024 * 1024


class Schema(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """Which values an element of a param may have; a param itself has the same fields. They have
    the meaning of JSON Schema; `choices` is its `enum`."""

    type: ParamType
    #: Applies to each element of a list or each value of a dict. A tuple describes a list of
    #: exactly so many elements.
    items: Schema | tuple[Schema, ...] | None = None
    nullable: bool = False
    #: The allowed values; () allows any value of the type.
    choices: tuple[Any, ...] = ()
    #: The value must match one of these; `type` is `json` then.
    any_of: tuple[Schema, ...] = ()
    #: The keys that a dict may have; () allows any. Their defaults are only shown in forms: the
    #: class that they describe applies them.
    fields: tuple[Param, ...] = ()


class Param(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """A named input of a run."""

    name: str
    type: ParamType = "str"
    #: JSON value or template (`{{ tick.date }}`); ignored if `required`.
    default: Any = None
    required: bool = False
    description: str = ""
    #: See `Schema`. Earlier releases know neither these fields nor the types after `json`.
    items: Schema | tuple[Schema, ...] | None = None
    nullable: bool = False
    choices: tuple[Any, ...] = ()
    any_of: tuple[Schema, ...] = ()
    fields: tuple[Param, ...] = ()
    #: Keys of a dict that can also be given as params of their own (`param_keys`). The dict may
    #: have others too. Their defaults are only shown, and their types only say how to read a text.
    keys: tuple[Param, ...] = ()
    #: For one of `keys`: the values that it may have.
    json_schema: dict[str, Any] = field(default_factory=dict)


class Retry(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """How often and when a failed attempt is repeated: up to `max` times, the k-th time after delay
    * factor^(k-1), at most `max_delay`."""

    max: int = 0
    delay: int = 0
    factor: float = 1.0
    max_delay: int = UNITS["h"]
    #: Random part of the delay, 0 to 1: the delay is between delay * (1 - jitter) and delay.
    jitter: float = 0.0
    #: Repeat only after these exit codes; None is any. A signal counts as 128 + its number.
    on_exit: tuple[int, ...] | None = None
    #: Repeat only after these exceptions, by class name, subclasses included; None is any.
    on_exception: tuple[str, ...] | None = None


class Shell(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True, tag="shell"):
    """Runs `/bin/sh -c command`. Values in templates are shell-quoted unless marked with `|
    raw`."""

    command: str


class Python(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True, tag="python"):
    """Calls `module:function` of the bundle with keyword arguments. Its return value is the
    result."""

    call: str
    #: Loaders sort these by name, unless the function takes `**kwargs` and so sees their order.
    args: dict[str, Any] = field(default_factory=dict)
    #: The names of those `args` that are recorded expressions (`tasks.expressions`).
    computed: tuple[str, ...] = ()


class Http(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True, tag="http"):
    """Sends one request. The result is `{"status": int, "headers": {...}, "body": JSON value, text
    or bytes}`."""

    url: str
    method: str = "GET"
    headers: dict[str, str] = field(default_factory=dict)
    #: Text to send; excludes `json`.
    body: str | None = None
    #: JSON value to send; None sends none.
    json: Any = None
    #: Status codes that mean success; () is any from 200 to 299.
    expect: tuple[int, ...] = ()
    #: Name of a connection. `url` is then a path below its URL, and its header is sent too.
    connection: str | None = None
    #: Text that the response must contain, and text that it must not.
    expect_body: str | None = None
    reject_body: str | None = None


#: Maximum number of rows in the result of a sql task.
MAX_SQL_ROWS = 100_000


class Sql(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True, tag="sql"):
    """Runs statements through SQLAlchemy in one transaction. The result is the rows of the last
    one, as objects."""

    url: str
    #: Exactly one of `statement` and `file` is set. `file` is relative to the bundle.
    statement: str | None = None
    file: str | None = None
    #: Bound parameters (`:name` in the statement). Their values never become SQL text.
    params: dict[str, Any] = field(default_factory=dict)
    #: Number of rows, from the first on, that become the result. With None all do, and too many
    #: rows are a failure.
    max_rows: int | None = None
    #: With False, each statement commits on its own.
    transaction: bool = True
    #: DolphinScheduler's OUT parameters, which become the result (`dolphinscheduler.cells`).
    out_params: dict[str, str | list[str]] = field(default_factory=dict)


class Sleep(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True, tag="sleep"):
    """Waits for `duration` ms, and occupies its slot meanwhile."""

    duration: int


#: The input of an attempt that is the text of its note. No task has this name.
NOTE_INPUT = "note.ipynb"


FolderAccess = Literal["write", "read", "none"]


class Notebook(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True, tag="notebook"):
    """Runs the cells of a notebook. The result is the value of the last cell."""

    #: Exactly one of `path` and `file` is set: the path of a note, or a file of the bundle.
    path: str | None = None
    file: str | None = None
    #: Version of the note; None is the newest one when the run is created.
    version: int | None = None
    #: Values by name, which replace those of the cell tagged `parameters`.
    params: dict[str, Any] = field(default_factory=dict)
    #: Name of the Jupyter kernel; None is that of the notebook.
    kernel: str | None = None
    #: Whether the cells start in the notebook's folder, and whether their changes become notes.
    #: None is "none"; the server fills in "read" when a workflow is applied.
    folder: FolderAccess | None = None
    #: Whether the outputs are kept as the page REPORT_FILE, among the files of the task.
    report: bool = False


class Serve(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True, tag="serve"):
    """Answers requests with a model, by the Open Inference Protocol. Only a service has this
    action."""

    model: str
    #: The service follows this alias: when it names another version, an update begins.
    alias: str | None = None
    #: The ledger fills it in when the service is applied, and when the alias changes.
    version: int | None = None
    #: How many requests are computed at once. None waits for others.
    batch: int = 64
    #: How many rows the model gets at once. None is any number.
    rows: int | None = None


class Score(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True, tag="score"):
    """Applies a model to the rows of files, and writes the results to files. The result is how many
    rows and files there were."""

    #: `delay`, `delay@prod` or `delay@3`. A run uses the version that the name had at its start.
    model: str
    #: Paths or patterns of Parquet and CSV files, on a disk that the workers share.
    source: tuple[str, ...]
    #: Folder for the results.
    target: str
    #: Number of tasks of the run that share the work. This one has the number `part`, from 0 on.
    #: Each takes the next piece that no other task has begun.
    part: int = 0
    parts: int = 1
    #: The columns that the model takes as its only array with two dimensions; () if it names them.
    columns: tuple[str, ...] = ()
    #: The columns that are copied into the results; None are all.
    keep: tuple[str, ...] | None = None
    #: How many rows the model gets at once.
    batch: int = 8192
    #: The params of a model of MLflow, by name. Texts are templates.
    params: dict[str, Any] = field(default_factory=dict)
    #: New names for outputs of the model, by their old ones.
    rename: dict[str, str] = field(default_factory=dict)
    #: Whether a row that can't be scored fails its file, or is marked in an error column.
    on_error: Literal["fail", "mark"] = "fail"
    #: The name of a column for the model's version, or "".
    version_column: str = ""


class StartWorkflow(
    Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True, tag="workflow"
):
    """Starts a run of another workflow, and waits for its end without a slot. The result is what
    that workflow `returns`."""

    name: str
    #: Values by name, as in `Python.args`.
    params: dict[str, Any] = field(default_factory=dict)
    #: It was called as a function, so it runs in the version that was published with its caller.
    call: bool = False
    #: The params that the function doesn't annotate. In that version, they take any value.
    untyped: tuple[str, ...] = ()
    #: The dataclasses that each param's annotation can rebuild from JSON, as `param.Class`.
    classes: tuple[str, ...] = ()


class Wait(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True, tag="wait"):
    """Waits without a slot. Exactly one of `file`, `until` and `after` is set."""

    #: Path on the workers of the group. The file counts when its size has stopped to change.
    file: str | None = None
    #: A date-time, or a time of day: the first one at or after the tick of the run.
    until: str | None = None
    #: `WORKFLOW` or `WORKFLOW/TASK`, which has to succeed for the newest tick up to that of the
    #: run.
    after: str | None = None
    #: Moves the tick for `after`: a duration such as `-4h`, or `previous`. `all` stands for every
    #: tick in the window of the run, or every run in the `period`.
    tick: str | None = None
    #: With `after`: the wait succeeds if the tick has no run, and none is going to start.
    allow_missing: bool = False
    #: With `after`: the run uses no data of the other workflow, so a repair there outdates nothing.
    order_only: bool = False
    #: With `after`: it looks at the runs in this period instead of a tick (`schedules.periods`).
    period: str | None = None
    #: With `period`: only the newest run of each day or hour has to succeed.
    newest: bool = False


class Approve(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True, tag="approve"):
    """Asks a person, and waits for the answer without a slot. The result of an approval is
    `{"by": name, "at": time, "fields": {...}}`."""

    text: str
    #: Values that the person enters when they approve.
    fields: tuple[Param, ...] = ()
    #: Users, and groups as `group:NAME`, who may answer; () is every operator of the workflow.
    who: tuple[str, ...] = ()
    #: Whoever started or retried the run cannot approve.
    second: bool = False
    #: Time in ms after which no answer counts as a no.
    expires: int = 7 * UNITS["d"]
    #: Name of the connection that gets a message with a link to the question.
    to: str | None = None


Action = (
    Shell | Python | Http | Sql | Sleep | Notebook | Serve | Score | StartWorkflow | Wait | Approve
)


class HealthCheck(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """How a worker checks whether an endpoint answers."""

    #: Path of a GET request, below the path of the service; any status below 400 is healthy. None:
    #: the endpoint is healthy if its port accepts connections.
    http: str | None = None
    #: Time between two checks, in ms.
    every: int = 5_000


class Endpoint(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """Makes a task reachable over the network. Its worker chooses a port and passes it in `PORT`.

    An endpoint uses no slot: its `Task.slots` is 0."""

    health: HealthCheck = HealthCheck()
    #: An attempt that has not answered this many ms after its start fails; None means no limit.
    ready_within: int | None = 300_000
    #: An attempt that has answered, and then has not for this many ms, fails; None means no limit.
    unhealthy_for: int | None = 60_000
    #: `always`: each end of an attempt is followed by another one. `never`: the first attempt that
    #: began is the last one, because its memory is what counts.
    restart: Literal["always", "never"] = "always"
    #: The process gets paths without the prefix at which the gateway serves it.
    strip_path: bool = False
    #: The gateway may send a request again whose answer was lost, even if it is not a GET.
    repeat: bool = False
    #: Name of the worker on which it starts if that one answers and has room.
    prefers: str = ""
    #: Name of the worker that wins among those with a similar load.
    leans_to: str = ""
    #: Without a port, it gets no requests, and is ready once it has run for `health.every`.
    port: bool = True


class Resources(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """What an attempt books on its worker. Each member of a gang books all of it."""

    #: In bytes.
    memory: int = 0
    #: In thousandths of a processor.
    cpu: int = 0
    #: After an attempt has run out of memory, the next one gets twice as much, up to this size.
    max_memory: int = 0
    #: In thousandths of a GPU: a multiple of 1000, or a share of one device.
    gpu: int = 0
    #: The name of each GPU has the words of one of these; () is any type.
    gpu_type: tuple[str, ...] = ()
    #: The least memory of each GPU, or of the share, in bytes.
    gpu_memory: int = 0
    #: Whether `memory` and `cpu` are limits. None: they are for tasks, but not for endpoints.
    enforce: bool | None = None


class PoolClaim(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """What each attempt of a task holds of a pool while it lives."""

    pool: str
    places: int = 1


class Length(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """The number of elements of a mapped Airflow task: a `number`, the length of the XCom `key` of
    a `task`, or a combination `of` other lengths."""

    op: Literal["number", "xcom", "product", "min", "max", "sum"]
    number: int = 0
    task: str = ""
    key: str = "return_value"
    of: tuple[Length, ...] = ()


class Asset(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """An asset of Airflow. A reference to one has only its `uri` or its `name`."""

    uri: str = ""
    name: str = ""
    group: str = ""
    extra: dict[str, Any] = {}


class AssetCondition(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """It holds if `asset` has a new event, or else if all or any of the parts in `of` hold."""

    asset: Asset | None = None
    of: tuple[AssetCondition, ...] = ()
    is_any: bool = False


class AirflowHome(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """The folder that the tasks of a DAG have as `AIRFLOW_HOME`."""

    #: The project whose tasks share it; "" if each attempt has its own.
    project: str = ""
    #: Where the code expects it, such as /opt/airflow.
    paths: tuple[str, ...] = ()
    #: What Airflow's container had there besides the project: links with their targets, and
    #: folders that begin empty.
    links: dict[str, str] = {}
    folders: tuple[str, ...] = ()


class Airflow(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """The operator of an Airflow DAG that a task runs. Nothing in it is a template."""

    file: str
    #: Airflow's `dag_id` and `task_id`.
    dag: str
    task: str
    operator: str = ""
    #: The trigger rule, which applies to the tasks in `Task.after`.
    rule: str = "all_success"
    #: It succeeds without a process.
    empty: bool = False
    role: Literal["", "setup", "teardown", "callbacks"] = ""
    #: Setup tasks that must have succeeded, whatever the rule is.
    setups: tuple[str, ...] = ()
    #: Tasks that it waits for, but that don't count for the rule.
    waits_for: tuple[str, ...] = ()
    #: The run fails if this task does. Other failures only affect downstream tasks.
    decides: bool = False
    expand: Length | None = None
    #: Passed on to the attempt.
    settings: dict[str, Any] = field(default_factory=dict)
    #: Each element is judged separately. Of the upstream tasks with the same `mapped_group`, it
    #: only waits for the elements with its own number.
    mapped_group: str = ""
    #: How many of its attempts may run at once in all runs of the DAG, and in one run.
    max_per_dag: int | None = None
    max_per_run: int | None = None
    inlets: tuple[Asset, ...] = ()
    #: Unless it is None, the task needs a worker that publishes events. It may add outlets itself.
    outlets: tuple[Asset, ...] | None = None
    home: AirflowHome | None = None

    @property
    def is_sensor(self) -> bool:
        """Goes by Airflow's convention for naming operators."""
        return "sensor" in self.operator.lower()


class DatasetRead(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """An entry of `Task.reads` with options. One without any is stored as its folder alone."""

    folder: str
    #: The task can't change the folder, so it can share one copy with other such readers.
    read_only: bool = False
    #: The folders that it wants, as selectors with templates; all if there are none.
    partitions: tuple[str, ...] = ()
    allow_missing: bool = False
    #: Its author promises that each date names its own partitions, although no template shows it.
    dated: bool = False


class DatasetWrite(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """An entry of `Task.writes` with options. One without any is stored as its folder alone."""

    folder: str
    #: The names of the partitions that it writes, with templates, or `*`.
    partitions: tuple[str, ...] = ()
    #: It starts from an empty folder.
    replace: bool = False
    #: It may leave no data where there was some.
    allow_empty: bool = False
    #: It may write the dataset although that belongs to another project.
    shared: bool = False


class Task(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """One node of the graph."""

    name: str
    action: Action
    #: All upstream tasks, in declaration order.
    after: tuple[str, ...] = ()
    retry: Retry = Retry()
    #: Time limit of one attempt, in ms; None means no limit.
    timeout: int | None = None
    #: How long an unreachable worker keeps the attempt, in ms; -1 is `keep` (`lease.KEEP`); None is
    #: the default.
    lease: int | None = None
    group: str = DEFAULT_GROUP
    #: Slots that an attempt occupies on its worker.
    slots: int = 1
    #: A higher number starts first; -1000 to 1000.
    priority: int = 0
    env: dict[str, str] = field(default_factory=dict)
    #: Working directory; None is the unpacked bundle.
    cwd: str | None = None
    #: How many lost attempts are replaced before the task fails.
    max_lost: int = 3
    #: Path or name of the interpreter for `python` actions; None is the worker's own.
    python: str | None = None
    #: Time between TERM and KILL at a cancellation or timeout, in ms.
    grace: int = 10_000
    description: str = ""
    #: Only in the workflow of a service, and in workflows of Grampus itself.
    endpoint: Endpoint | None = None
    resources: Resources = Resources()
    #: Name of the Spark service whose address the process gets in `SPARK_REMOTE`.
    spark: str | None = None
    #: Lines of a requirements file. The process runs in an environment that its worker makes of
    #: them; () is the worker's own.
    requires: tuple[str, ...] = ()
    #: Names of secrets that a Python task or a notebook reads with `context().secrets`. Those in
    #: templates are not repeated here.
    secrets: tuple[str, ...] = ()
    #: Upstream tasks beside `after`, in groups of which a condition has to hold: one has succeeded,
    #: one has failed, all have ended. `flow.rules` has the details. A task is named in one way.
    either: tuple[tuple[str, ...], ...] = ()
    failed: tuple[tuple[str, ...], ...] = ()
    ended: tuple[tuple[str, ...], ...] = ()
    #: The task after which this one cleans up: it runs when all that follows that task has ended,
    #: even after a cancel.
    cleanup: str | None = None
    #: Its failure does not fail the run.
    optional: bool = False
    #: One `{{ expression }}`. If it is false, the task is skipped.
    when: str | None = None
    #: A list, or an expression for one: the task runs once for each element, which templates see as
    #: `item`. Its result is the list of all results, in the same order.
    map: Any = None
    #: How many elements may run at a time; None is 1000.
    max_parallel: int | None = None
    #: How many elements may fail before the task does. Their results are null.
    max_failed: int = 0
    #: Time in ms between two attempts of a task that waits for a condition
    #: (`domain.definition.polling`). Its `timeout` then limits all attempts together.
    poll: int | None = None
    #: Limits how many attempts use something at once, anywhere in the cluster.
    pool: PoolClaim | None = None
    #: In place of `pool`, if there are several: an attempt takes its places in all of them at once.
    pools: tuple[PoolClaim, ...] = ()
    #: Names of connections that the cells of a notebook use.
    connections: tuple[str, ...] = ()
    #: Attempts of a Python task may run in the process of earlier ones: with "run", only of
    #: those of the same run, and only where its worker finds that safe.
    reuse: bool | Literal["run"] = False
    #: Its worker has each of these labels, with one of the values.
    labels: dict[str, tuple[str, ...]] = field(default_factory=dict)
    #: Above 1 it is a gang: so many members start and end together, each on another worker.
    nodes: int = 1
    #: All its attempts and members get the same folder for checkpoints.
    checkpoints: bool = False
    #: It gives way to other tasks, after a notice of so many ms; None never gives way.
    preemptible: int | None = None
    #: An attempt fails when it has written no output and no metric for so many ms.
    stall: int | None = None
    #: The container image in which it runs, and the paths of its worker that it sees there.
    image: str | None = None
    mounts: tuple[str, ...] = ()
    #: Patterns of files in its working directory that are kept with the run.
    files: tuple[str, ...] = ()
    #: The client of MLflow logs to the metrics and files of the attempt.
    mlflow: bool = False
    #: It reuses an earlier result if nothing that it read has changed. A number limits the age of
    #: that result, in ms.
    cache: bool | int = False
    #: Its large result and its files are released so many ms after its run has succeeded.
    keep: int | None = None
    #: Its part in a dynamic workflow: it runs the workflow function, or that function can call it.
    dynamic: Literal["driver", "called"] | None = None
    airflow: Airflow | None = None
    #: For a service with a program of its own: the model whose files that program gets.
    model: Serve | None = None
    #: The group of tasks that it belongs to, with dots between nested groups. It changes nothing
    #: about how the task runs.
    task_group: str = ""
    #: Datasets by name, each with the folder in the working directory at which the task sees it.
    #: Its success adds a version to those that it writes.
    reads: dict[str, str | DatasetRead] = field(default_factory=dict)
    writes: dict[str, str | DatasetWrite] = field(default_factory=dict)
    #: With `map`: one attempt runs up to so many elements (`flow.batches`).
    batch: int | None = None
    #: Its members form a cluster of this engine, and only member 0 runs its code.
    engine: Literal["dask", "ray", "spark"] | None = None
    #: Patterns, as in a `.gitignore`, of the files in its folder that are deleted with it.
    scratch: tuple[str, ...] = ()

    @property
    def served(self) -> Serve | None:
        """The model of a service, whether Grampus or the user's program serves it."""
        return self.action if isinstance(self.action, Serve) else self.model

    @property
    def only_predicts(self) -> bool:
        """True if it runs Grampus's code and a model, and no other code of the user."""
        if isinstance(self.action, Python):
            return self.action.call == HOLDOUT_CALL
        return isinstance(self.action, Serve | Score)

    def with_model_version(self, version: int | None) -> Task:
        if isinstance(self.action, Serve):
            return structs.replace(self, action=structs.replace(self.action, version=version))
        assert self.model is not None
        return structs.replace(self, model=structs.replace(self.model, version=version))

    @property
    def claims(self) -> tuple[PoolClaim, ...]:
        """What an attempt holds in pools, however many there are."""
        return self.pools if self.pool is None else (self.pool, *self.pools)


class StepwiseUpdate(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """Gives a new version more and more of the requests, as long as it does as well as the live
    one."""

    #: Percentages of the requests, ascending; the last one is 100.
    steps: tuple[int, ...] = (5, 25, 100)
    #: Duration of a step in ms.
    each: int = 120_000
    #: A step also needs so many requests, but takes at most ten times `each`.
    least: int = 200
    #: Limit for the share of failed requests above that of the live version; 0.01 is 1 %.
    errors: float | None = 0.01
    #: Limit for the 99th percentile of the latency, as a multiple of that of the live version.
    p99: float | None = None


class Scaling(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True, kw_only=True):
    """Lets the number of replicas follow the load."""

    min: int = 1
    max: int
    #: Concurrent requests per replica.
    target: int = 5
    #: How long the load has to stay lower before replicas stop, in ms.
    down_after: int = 300_000


class Recording(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """Which requests a service records, and the limits of its records."""

    #: The share of the requests, up to 1.
    sample: float = 1.0
    #: In ms, and in bytes.
    keep: int = 30 * 86_400_000
    size: int = 256_000_000


class Service(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """Makes the workflow a service: the cluster keeps a number of its runs alive, the replicas. It
    has one task, which is an endpoint."""

    #: How many replicas more than wanted may run during an update.
    surge: int = 1
    #: Two replicas never run at once, so an update first ends the old one.
    exclusive: bool = False
    #: None replaces the replicas one by one, without watching how they do.
    update: StepwiseUpdate | None = None
    #: None for a fixed number of replicas.
    scaling: Scaling | None = None
    #: How many requests a replica gets at once. None is no limit, or what a model can work on.
    concurrency: int | None = None
    #: How long a replica that isn't needed any more may finish its open requests, in ms. None is
    #: the default of `domain.service.drain_time`.
    drain: int | None = None
    #: Whether a model's refused requests and empty outputs count, in rollouts and for its health.
    checks_answers: bool = True
    #: A workflow that has to succeed before a new version gets requests.
    gate: str | None = None
    #: None records nothing.
    record: Recording | None = None
    #: Whether a preflight compares the outputs and the holdout scores of the two versions.
    compares: bool = True
    #: The share of rows on which they may disagree. None allows anything short of almost all.
    max_disagreement: float | None = None
    #: Whether other machines may reach the ports of its replicas, which have no login.
    exposed: bool = False


class Schedule(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """When a workflow starts automatically. One of `cron`, `every`, `event` and `after` is set."""

    cron: str | None = None
    #: Interval in ms, counted from `start` or the epoch.
    every: int | None = None
    tz: str = "UTC"
    #: None if the user hasn't chosen; `schedules.defaults` has the defaults.
    missed: Missed | None = None
    overlap: ScheduleOverlap | None = None
    #: ISO dates or date-times in `tz`. No ticks are planned before `start` and after `end`.
    start: str | None = None
    end: str | None = None
    #: Topic whose events start runs, such as `hook/orders`.
    event: str | None = None
    #: Expression over `event`. Where it is false, the event starts no run.
    where: str | None = None
    #: Params of the run by name: templates over `tick`, and over `event` if there is one. None if
    #: there are none.
    params: dict[str, Any] | None = None
    #: Dates in `tz` on which nothing is planned. With `cron`, also weekdays such as `sat`.
    not_on: tuple[str, ...] = ()
    #: Names of workflows: their planned ticks that have succeeded start runs. One name gives a run
    #: for each tick, several one for each period `per` in which all their ticks have succeeded.
    #: Until the definition is published, `tz` may be "": that of the first of them.
    after: tuple[str, ...] = ()
    per: Per | None = None
    #: Set by the server for `after` without `per` and `tz`: each run has the time zone of the run
    #: that it follows, and `tz` only formats the ticks of the schedule.
    inherits_tz: bool = False
    #: It is paused when it is first created. Later versions neither pause nor resume it.
    paused: bool = False
    #: With `after`: as `Wait.order_only`.
    order_only: bool = False
    #: For an Airflow DAG: the events that start a run, besides any ticks of `cron` or `every`.
    assets: AssetCondition | None = None
    #: A template over `event`. `overlap` then applies among the events with the same value.
    overlap_by: str | None = None
    #: The run of each event counts as a tick, so that `after` follows it.
    followers: bool = False
    #: With `cron`: the ticks of a day in `not_on` move to the next allowed day.
    postpone: bool = False
    #: With `per`: only the last tick of the period has to succeed.
    newest: bool = False


AlertKind = Literal["failed", "succeeded", "recovered", "retry", "lost", "late", "warning"]


class Notify(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """Sends alerts about the runs of the workflow to a connection."""

    on: tuple[AlertKind, ...]
    #: Name of a connection of the kind mail, slack or webhook.
    to: str


class Deadline(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """When somebody has to be told that a run is late. It ends no run. At least one of `by` and
    `after` is set."""

    #: A time of day, such as `06:30`, or a cron line with five fields.
    by: str | None = None
    #: How long a run may take, in ms.
    after: int | None = None
    #: Time zone of `by`; None is that of the schedule.
    tz: str | None = None


#: What `within: all` stands for. No tick is that old.
ANY_AGE = 2**53


class AutoRepair(Struct, frozen=True, forbid_unknown_fields=True):
    """The limits within which a workflow's unfinished dates run again by themselves."""

    #: How old a tick may be, in ms.
    within: Annotated[int, Meta(ge=1, le=ANY_AGE)] = 30 * 86_400_000
    max_parallel: Annotated[int, Meta(ge=1, le=100)] = 1


class LaterUse(Struct, frozen=True, array_like=True):
    """Something that a task must not change, because other code uses it (`values.later_use`)."""

    #: The name of an argument, followed by the steps to the shared object.
    path: tuple[str | int, ...]
    #: The steps from that object to what is used.
    part: tuple[str | int, ...]
    #: Who uses it, as the subject of a sentence. For a global, this is the whole message.
    user: str
    #: False if the use may be correct, provided that the task returns the changed object.
    is_certain: bool = True
    #: True if the check reads less of a large value, because there are many calls.
    is_brief: bool = False


class Workflow(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """The complete declaration. The ledger gives it a new version when its content changes."""

    name: str
    tasks: tuple[Task, ...]
    params: tuple[Param, ...] = ()
    #: The only schedule. Several are in `schedules`, by name; see `schedule_names`.
    schedule: Schedule | None = None
    on_failure: OnFailure = "stop"
    #: Maximum number of active runs; None means no limit. `overlap` decides about further ones.
    max_active_runs: int | None = None
    overlap: Overlap = "queue"
    #: Time limit of a run from its start, in ms; None means no limit.
    timeout: int | None = None
    description: str = ""
    #: Hash of the bundle with the workflow's files; None if it needs no files.
    bundle: str | None = None
    service: Service | None = None
    notify: tuple[Notify, ...] = ()
    deadline: Deadline | None = None
    schedules: dict[str, Schedule] = field(default_factory=dict)
    #: Name of the task whose output a run returns to the task that has started it.
    returns: str | None = None
    #: For filters and alert rules, see `definition.labels`. Owners grant no rights.
    tags: tuple[str, ...] = ()
    owners: tuple[str, ...] = ()
    #: How many attempts of one run can be active at once; None means no limit.
    max_active_tasks: int | None = None
    #: Every run shows these. They are about params, or come from a release before 0.8.
    warnings: tuple[str, ...] = ()
    #: Params without an annotation whose inferred type has answered `is` or `isinstance`.
    tested_params: tuple[str, ...] = ()
    #: The version of Airflow whose scheduler's rules it follows. DAGs that an earlier release has
    #: deployed have 0, like all other workflows.
    airflow_rules: Literal[0, 2, 3] = 0
    #: Set by `submit` and `notebook run`. A job is unpublished, like a trial, but it writes
    #: the real datasets.
    is_job: bool = False
    #: An Airflow DAG is paused after this many failed runs in a row; 0 means never.
    max_failed_runs: int = 0
    #: What a run writes to datasets appears only when it succeeds.
    atomic: bool = False
    #: The workflow whose dates it takes over when it is published.
    renamed_from: str = ""
    #: Identifies the job of another scheduler that it was converted from.
    imported_from: str = ""
    #: Why its tasks lack the `reuse: run` that they were declared with.
    why_unshared: str = ""
    #: None leaves its repairs to people.
    repair: AutoRepair | None = None
    #: By task: what it must not change, besides what `find_later_uses` sees in the graph.
    later_uses: dict[str, tuple[LaterUse, ...]] = field(default_factory=dict)
    #: Why it can't run, and what to change. An upgrade sets it where it can't keep the meaning.
    held: str = ""

    def content(self) -> bytes:
        """Returns the canonical bytes, which `read_workflow` reads. Fields and the names of
        settings are sorted. The user's values keep their order, because tasks can see it."""
        return _ENCODER.encode(
            replace(
                self,
                tasks=tuple(map(_encode_task_values, self.tasks)),
                params=tuple(map(_encode_default, self.params)),
                schedule=self.schedule and _encode_params(self.schedule),
                schedules={name: _encode_params(each) for name, each in self.schedules.items()},
            )
        )


_ENCODER = msgspec.json.Encoder(order="sorted")
_DECODER = msgspec.json.Decoder(Workflow)
_TASK_DECODER = msgspec.json.Decoder(Task)
_HasParams = TypeVar("_HasParams", bound=Sql | Notebook | Score | StartWorkflow | Schedule)


def _encode_value(value: Any) -> Any:
    """Encodes a user's value in advance, so that `_ENCODER` doesn't sort the dicts in it."""
    if isinstance(value, dict | list | tuple) and value:
        return msgspec.Raw(msgspec.json.encode(value))
    return value


def _encode_default(param: Param) -> Param:
    return replace(param, default=_encode_value(param.default))


def _encode_params(owner: _HasParams) -> _HasParams:
    if not owner.params:
        return owner
    return replace(owner, params={name: _encode_value(each) for name, each in owner.params.items()})


def _encode_task_values(task: Task) -> Task:
    action = task.action
    match action:
        case Shell() if task.map is None:
            return task
        case Python():
            action = replace(action, args=_encode_value(action.args))
        case Http():
            action = replace(action, json=_encode_value(action.json))
        case Sql() | Notebook() | Score() | StartWorkflow():
            action = _encode_params(action)
        case Approve():
            action = replace(action, fields=tuple(map(_encode_default, action.fields)))
    return replace(task, action=action, map=_encode_value(task.map))


def read_workflow(content: bytes) -> Workflow:
    """Returns the workflow for bytes of `Workflow.content`. Raises msgspec.ValidationError, also
    for unknown fields."""
    try:
        return _DECODER.decode(content)
    except msgspec.ValidationError:
        from grampus.domain.previous_release import without_marks

        return msgspec.convert(without_marks(msgspec.json.decode(content, type=dict)), Workflow)


def read_task(spec: bytes) -> Task:
    """Like `read_workflow`, for the JSON of a task that a worker has received."""
    try:
        return _TASK_DECODER.decode(spec)
    except msgspec.ValidationError:
        from grampus.domain.previous_release import task_without_marks

        return msgspec.convert(task_without_marks(msgspec.json.decode(spec)), Task)


def called_by(workflow: Workflow) -> list[str]:
    """Returns the workflows that this one calls as functions."""
    actions = (task.action for task in workflow.tasks)
    return sorted({each.name for each in actions if isinstance(each, StartWorkflow) and each.call})


def stores_arguments(task: Task) -> bool:
    """Returns True for the task that a dynamic workflow gets if it can call other workflows."""
    return task.dynamic == "called" and task.action == Python(RESULT_CALL)
