"""Declares Python functions as tasks: `@task`, and `Retry` for further tries.

A call of a task inside a workflow function adds a node to the graph. Anywhere else it calls the
plain function.
"""

from __future__ import annotations

import functools
import inspect
import os
from collections.abc import Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass, fields
from datetime import timedelta
from typing import Any, Generic, Literal, ParamSpec, Protocol, TypeVar, cast, overload

from grampus.domain.datasets.options import override
from grampus.domain.definition.python_calls import STARRED
from grampus.domain.templates.references import ITEM
from grampus.domain.workflow import Python
from grampus.sdk.dynamic.current import current_caller, submit
from grampus.sdk.dynamic.futures import Future
from grampus.sdk.tracing.known_options import checks_options
from grampus.sdk.tracing.lists import strictly
from grampus.sdk.tracing.marked_templates import marked_defaults
from grampus.sdk.tracing.refs import Item
from grampus.sdk.tracing.target import HasTarget, Target
from grampus.sdk.tracing.task_names import call_of, note_creation
from grampus.sdk.tracing.trace import Trace, current_trace
from grampus.tasks.cache.hints import watch_function
from grampus.tasks.callables import find
from grampus.tasks.signatures.arguments import as_sent

P = ParamSpec("P")
R = TypeVar("R")
T = TypeVar("T")

#: Seconds, a timedelta, or text such as "500ms", "90s", "10m" or "1h30m".
Duration = str | int | float | timedelta
#: Datasets by name, each with its folder in the task's working directory.
Datasets = Mapping[str, str | os.PathLike[str] | Mapping[str, object]]


@checks_options
@dataclass(frozen=True)
class Retry:
    """Configures how often and when a failed task is retried.

        @task(retry=Retry(3, delay="10s", factor=2, on_exception=TimeoutError))

    This example waits 10, 20 and 40 seconds before its three retries. `retry=3` is short for
    `Retry(3)`. Attempts that are lost with their worker don't count: see `max_lost` in `@task`.

    `max`: the number of retries after the first attempt.
    `delay`: the wait before the first retry, in seconds or as a string such as "10s". Default: 0.
    `factor`: multiplies the wait after each retry, for exponential backoff. Default: 1.
    `max_delay`: the longest wait. Default: "1h".
    `jitter`: the random share of the wait, from 0 (default) to 1. For example, 0.2 shortens it by
        up to a fifth.
    `on_exit`: retries only on these exit codes. A signal counts as 128 plus its number.
    `on_exception`: retries only on these exceptions and their subclasses, given as classes or
        names.
    """

    max: int
    delay: Duration | None = None
    factor: float | None = None
    max_delay: Duration | None = None
    jitter: float | None = None
    on_exit: int | Sequence[int] | None = None
    on_exception: type[BaseException] | str | Sequence[type[BaseException] | str] | None = None

    def fields(self) -> dict[str, Any]:
        """Returns all fields by name."""
        return {field.name: getattr(self, field.name) for field in fields(self)}


_Result = TypeVar("_Result", covariant=True)


class _Wraps(Protocol[_Result]):
    def __call__(self, *args: Any, **kwargs: Any) -> _Result: ...


class TaskFunction(HasTarget, Generic[P, R]):
    """A function with `@task`.

    Inside a workflow function, a call adds a node to the graph and returns a reference to its
    future output. In a dynamic workflow, it runs the task and returns its result. Anywhere else, it
    calls the plain function (`__wrapped__`).
    """

    __wrapped__: Callable[P, R]

    def __init__(self, function: Callable[P, R], options: Mapping[str, Any]) -> None:
        self._options = dict(options)
        functools.update_wrapper(self, function)

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> R:
        trace = current_trace()
        if trace is None:
            if (caller := current_caller()) is not None:
                return cast("R", caller.call(self._target, (args, kwargs)))
            self._check_plain_call()
            return self.__wrapped__(*args, **kwargs)
        trace.on_called(self)
        return cast("R", _add(trace, self.__wrapped__, self._options, args, kwargs))

    def _check_plain_call(self) -> None:
        if self._options.get("reads") or self._options.get("writes"):
            from grampus.sdk.plain_calls import check_plain_call

            check_plain_call(self.__wrapped__, self._options)

    def __get__(self, instance: object, owner: type | None = None) -> Any:
        return self if instance is None else functools.partial(self, instance)  # type: ignore[arg-type]

    def __reduce__(self) -> str | tuple[Any, ...]:
        name, call = self.__wrapped__.__qualname__, call_of(self.__wrapped__)
        return name if call == f"{self.__module__}:{name}" else (find, (call,))

    @property
    def _target(self) -> Target:
        return Target(self.__wrapped__, self._options)

    # The last overload accepts futures in place of arguments, which `P` can't express.
    @overload
    def submit(self: _Wraps[Coroutine[Any, Any, T]], *args: Any, **kwargs: Any) -> Future[T]: ...
    @overload
    def submit(self, *args: P.args, **kwargs: P.kwargs) -> Future[R]: ...
    @overload
    def submit(self, *args: Any, **kwargs: Any) -> Future[R]: ...
    def submit(self, *args: Any, **kwargs: Any) -> Future[Any]:
        """In a dynamic workflow, starts the task and returns its `Future` without waiting.

            left, right = count.submit("a.txt"), count.submit("b.txt")
            total = left.result() + right.result()

        The arguments can contain other futures. The task then starts once it has their results.
        """
        return submit(self._target, (args, kwargs))

    @overload
    def map(
        self: _Wraps[Coroutine[Any, Any, T]], items: Any = ..., /, *args: Any, **kwargs: Any
    ) -> list[T]: ...
    @overload
    def map(self, items: Any = ..., /, *args: Any, **kwargs: Any) -> list[R]: ...
    def map(self, items: Any = ..., /, *args: Any, **kwargs: Any) -> Any:
        """Runs the task once for each element of a list, and returns the list of results.

            loaded = load.options(max_parallel=8).map(found.files, day)

        Each call gets one element as its first argument, followed by the other arguments. If an
        element fails, so does the task, unless `max_failed` allows it.

        `items`: another task's output, a param, a list, or a `zip(...)` of these with equal
            lengths. You can also pass it by the name of the task's first parameter, as in
            `load.map(path=paths, day=day)`.
        """
        function = self.__wrapped__
        first = next(iter(inspect.signature(function).parameters), "")
        is_named = items is ...
        if is_named:
            if first not in kwargs:
                raise TypeError(
                    f"{function.__name__}.map() needs a list for the first parameter, `{first}`"
                )
            items = kwargs.pop(first)

        def call_with(item: object) -> tuple[tuple[Any, ...], dict[str, Any]]:
            return ((), {first: item, **kwargs}) if is_named else ((item, *args), kwargs)

        trace = current_trace()
        if trace is None:
            if (caller := current_caller()) is not None:
                return caller.map(self._target, items, call_with)
            self._check_plain_call()
            return [function(*given, **named) for given, named in map(call_with, strictly(items))]
        from grampus.sdk.tracing.recorder import needs_expression

        trace.on_called(self)
        elements = trace.as_list(items)
        if needs_expression(trace, function, first, elements, is_list=True):
            elements = trace.record("list", elements)
        options = {**self._options, "map": as_sent(function, {first: elements})[first]}
        return _add(trace, function, options, *call_with(Item(trace, ITEM)))

    @checks_options
    def options(
        self,
        *,
        name: str | None = None,
        after: object = None,
        retry: Retry | int | None = None,
        timeout: Duration | None = None,
        poll: Duration | None = None,
        lease: Duration | None = None,
        group: str | None = None,
        slots: int | None = None,
        priority: int | None = None,
        env: Mapping[str, Any] | None = None,
        cwd: str | None = None,
        max_lost: int | None = None,
        python: str | None = None,
        grace: Duration | None = None,
        reuse: bool | Literal["run"] | None = None,
        resources: Mapping[str, Any] | None = None,
        labels: Mapping[str, Any] | None = None,
        nodes: int | None = None,
        engine: Literal["dask", "ray", "spark"] | None = None,
        checkpoints: bool | None = None,
        preemptible: Duration | bool | None = None,
        stall: Duration | None = None,
        image: str | None = None,
        mounts: Sequence[str] | str | None = None,
        files: Sequence[str] | str | None = None,
        scratch: Sequence[str] | str | None = None,
        mlflow: bool | None = None,
        cache: bool | Duration | None = None,
        keep: Duration | None = None,
        spark: str | None = None,
        requires: Sequence[str] | str | None = None,
        secrets: Sequence[str] | str | None = None,
        when: object = None,
        optional: bool | None = None,
        cleanup: object = None,
        max_parallel: int | None = None,
        max_failed: int | None = None,
        batch: int | None = None,
        pool: Mapping[str, int] | Sequence[str] | str | None = None,
        task_group: str | None = None,
        reads: Datasets | None = None,
        writes: Datasets | None = None,
        description: str | None = None,
    ) -> TaskFunction[P, R]:
        """Returns the same task with different options, for a single call.

            count.options(name="count_title", timeout="1m")(title)

        Options that you omit keep their values. You can pass any option of `@task`, plus these:

        `after`: tasks to wait for without using their output. Pass what their calls returned, their
            names, or `either(...)`, `failed(...)` or `ended(...)`.
        `when`: a condition such as `score > 0.5`. If it is false, the task is skipped.
        `cleanup`: a task to clean up after. This task runs once everything downstream of that one
            has ended, even after a failure or cancellation.
        `max_parallel`: for `map`, how many elements can run at once. Default: 1000.
        `max_failed`: for `map`, how many elements can fail. Their results are None. Default: 0.
        `batch`: for `map`, how many elements one attempt runs. The function still takes one element
            at a time. `timeout` and `max_parallel` then apply to batches. Default: no batches.
        """
        given = {key: value for key, value in locals().items() if key != "self"}
        given = {key: value for key, value in given.items() if value is not None}
        found = TaskFunction(self.__wrapped__, override(self._options, given))
        if (trace := current_trace()) is not None:
            trace.on_called(self)
            if "when" in given or "cleanup" in given:
                trace.expect_call(found)
        elif (caller := current_caller()) is not None:
            caller.check_options(self.__wrapped__.__name__, given)
        return found


watch_function(TaskFunction)


@overload
def task(function: Callable[P, R], /) -> TaskFunction[P, R]: ...
@overload
def task(
    *,
    name: str | None = None,
    retry: Retry | int | None = None,
    timeout: Duration | None = None,
    poll: Duration | None = None,
    lease: Duration | None = None,
    group: str | None = None,
    slots: int | None = None,
    priority: int | None = None,
    env: Mapping[str, Any] | None = None,
    cwd: str | None = None,
    max_lost: int | None = None,
    python: str | None = None,
    grace: Duration | None = None,
    reuse: bool | Literal["run"] | None = None,
    resources: Mapping[str, Any] | None = None,
    labels: Mapping[str, Any] | None = None,
    nodes: int | None = None,
    engine: Literal["dask", "ray", "spark"] | None = None,
    checkpoints: bool | None = None,
    preemptible: Duration | bool | None = None,
    stall: Duration | None = None,
    image: str | None = None,
    mounts: Sequence[str] | str | None = None,
    files: Sequence[str] | str | None = None,
    scratch: Sequence[str] | str | None = None,
    mlflow: bool | None = None,
    cache: bool | Duration | None = None,
    keep: Duration | None = None,
    spark: str | None = None,
    requires: Sequence[str] | str | None = None,
    secrets: Sequence[str] | str | None = None,
    optional: bool | None = None,
    pool: Mapping[str, int] | Sequence[str] | str | None = None,
    task_group: str | None = None,
    reads: Datasets | None = None,
    writes: Datasets | None = None,
    description: str | None = None,
) -> Callable[[Callable[P, R]], TaskFunction[P, R]]: ...


@checks_options
def task(
    function: Callable[..., Any] | None = None,
    /,
    *,
    name: str | None = None,
    retry: Retry | int | None = None,
    timeout: Duration | None = None,
    poll: Duration | None = None,
    lease: Duration | None = None,
    group: str | None = None,
    slots: int | None = None,
    priority: int | None = None,
    env: Mapping[str, Any] | None = None,
    cwd: str | None = None,
    max_lost: int | None = None,
    python: str | None = None,
    grace: Duration | None = None,
    reuse: bool | Literal["run"] | None = None,
    resources: Mapping[str, Any] | None = None,
    labels: Mapping[str, Any] | None = None,
    nodes: int | None = None,
    engine: Literal["dask", "ray", "spark"] | None = None,
    checkpoints: bool | None = None,
    preemptible: Duration | bool | None = None,
    stall: Duration | None = None,
    image: str | None = None,
    mounts: Sequence[str] | str | None = None,
    files: Sequence[str] | str | None = None,
    scratch: Sequence[str] | str | None = None,
    mlflow: bool | None = None,
    cache: bool | Duration | None = None,
    keep: Duration | None = None,
    spark: str | None = None,
    requires: Sequence[str] | str | None = None,
    secrets: Sequence[str] | str | None = None,
    optional: bool | None = None,
    pool: Mapping[str, int] | Sequence[str] | str | None = None,
    task_group: str | None = None,
    reads: Datasets | None = None,
    writes: Datasets | None = None,
    description: str | None = None,
) -> Any:
    """Declares a function as a task.

        @task(retry=2, timeout="10m")
        def count(text: str) -> int:
            return len(text.split())

    Define the function at the top level of its module, or directly inside a graph's workflow
    function. It can be `async`. It runs in its own process on a worker, and its arguments are
    converted to their annotated types. Give durations in seconds, or as strings such as "90s" or
    "1h30m".

    `name`: defaults to the function's name. Further calls in a workflow get `name_2`, and so on.
    `retry`: the number of retries, or a `Retry`. Default: 0.
    `timeout`: the time limit for one attempt. Default: none.
    `poll`: turns the task into a sensor. Whenever the function raises `grampus.NotYet`, it releases
        its slot and is called again after this interval. `timeout` then limits the whole wait, and
        defaults to "1d".
    `lease`: how long an attempt keeps running when its worker can't reach the servers, before it is
        killed and restarted elsewhere. With "keep", it is never given up. Default: grows from 30
        seconds to 30 minutes with the age of the attempt.
    `group`: the worker group to run on. Default: "default".
    `slots`: how many of the worker's slots the task uses. Default: 1.
    `priority`: from -1000 to 1000. Higher priorities start first. Default: 0.
    `env`: extra environment variables.
    `cwd`: the working directory, relative to the workflow's files. Default: their folder.
    `max_lost`: how many times an attempt is replaced after its worker is lost. Default: 3.
    `python`: the name or path of another Python on the worker. It must have grampus installed.
    `grace`: the time between SIGTERM and SIGKILL on cancellation or timeout. Default: "10s".
    `reuse`: "run" lets the steps of one run share a process, so that they import their libraries
        once. True also shares it between runs. Either way, attempts share module globals. False
        gives each attempt its own process. Default: that of the workflow or project, or "run".
    `resources`: what the task needs, such as {"cpu": 8, "memory": "16G", "gpu": 1}. `cpu` and
        `memory` are also limits, unless `enforce` is False. A task that runs out of memory restarts
        with twice as much, up to `max_memory`. `gpu` is a count, or a fraction such as 0.25.
        `gpu_type` and `gpu_memory` restrict which GPUs it can use. Default: none.
    `labels`: labels that the worker must have, such as {"network": "ib"}. A list matches any of its
        values. Default: none.
    `nodes`: how many workers to run on at once, for distributed training. All members start and end
        together. Default: 1.
    `engine`: "spark", "ray" or "dask" starts a cluster for this task on its `nodes`, each with its
        `resources`. The function runs once, and connects in the engine's usual way. Default: none.
    `checkpoints`: gives all attempts the same folder, `context().checkpoints`. Default: False.
    `preemptible`: lets tasks that are ahead in the queue interrupt this one, which restarts later.
        Pass True, or a notice period such as "2m". Default: False.
    `stall`: fails the task if it writes no output and no metric for this long. Default: none.
    `image`: the container image to run in. Default: none.
    `mounts`: paths on the worker to mount in the container. Default: none.
    `files`: patterns for output files to keep with the run. Default: none.
    `scratch`: patterns for the files that nobody needs, as in a `.gitignore`. Other files that the
        task leaves in its folder are kept for the workflow's authors. Default: none.
    `mlflow`: sends what the MLflow client logs to this task's metrics and files. Default: False.
    `keep`: deletes its large result and its files this long after the run succeeds. Default: they
        last as long as the run.
    `cache`: True reuses an earlier result while the task's code, inputs, environment and the files
        that it read are unchanged. An age limit such as "6h" also allows tasks that use the network
        or the clock. Default: False.
    `spark`: the name of a Spark service. The task runs on that service's worker, and connects with
        `SparkSession.builder.getOrCreate()`. Default: none.
    `requires`: Python packages such as ["duckdb==1.4"], or a requirements file next to the
        workflow. The worker builds an environment with them. Pass [] for the worker's own
        environment. Default: the workflow's packages.
    `secrets`: the secrets that the function can read, such as ["crm_token"]. Read one with
        `grampus.context().secrets["crm_token"]`. Default: none.
    `optional`: if the task fails, the run doesn't, and tasks that merely come after it still run.
        Default: False.
    `pool`: the name of a pool in which each attempt takes one place, or `{name: places}`. Use it to
        limit concurrency across the cluster, for example on a database. With several pools, an
        attempt takes its places in all of them at once. Default: none.
    `task_group`: a name such as "load", or "load.checks" for a group inside another. The console
        folds the tasks of a group into one box, and `--from` selects them all. Default: none.
    `reads`: datasets to read, each with its folder in the working directory, such as
        {"shop": "data"}. The task gets a private copy of what the writers before it left, or of
        the newest version with "shop@latest". To share one copy that no reader can change, write
        {"shop": {"folder": "data", "read_only": True}}. To fetch only some folders, name them, as
        in "sales/day={{ tick.date }}" or "sales@latest/day=2027-01-*". Each date
        must name its own partitions, or use `@latest`. If `item`, an output or a param gives the
        days, write {"folder": "data", "dated": True}. Default: none.
    `writes`: datasets to change, with their folders. Writers take turns. A success adds a version,
        and a failed attempt changes nothing in the folder. Writers of different partitions, such as
        "sales/day={{ item }}", run in parallel. To start from an empty folder, write
        {"folder": "data", "replace": True}. It fails if it leaves no data where there was some,
        unless you add "allow_empty": True. Another project's dataset needs "shared": True. The task
        can also name other partitions of the dataset in `reads`, with another folder.
        Default: none.
    `description`: defaults to the first line of the docstring.
    """
    given = {key: value for key, value in locals().items() if key != "function"}
    options = {key: value for key, value in given.items() if value is not None}
    if "name" in options:
        # This name is for any number of calls, unlike that of `TaskFunction.options`.
        options["base"] = options.pop("name")
    if function is None:
        return lambda decorated: TaskFunction(_check_function(decorated), options)
    return TaskFunction(_check_function(function), options)


def _check_function(found: object) -> Callable[..., Any]:
    """Returns `found`. Raises TypeError when it cannot become a task."""
    if isinstance(found, TaskFunction):
        raise TypeError(f"{found.__name__} is a task already")  # type: ignore[attr-defined]
    if not inspect.isfunction(found):
        raise TypeError(f"@task is for functions, not for {found!r}")
    note_creation(found)
    return found


def _add(
    trace: Trace,
    function: Callable[..., Any],
    options: Mapping[str, Any],
    args: tuple[object, ...],
    kwargs: Mapping[str, object],
) -> object:
    """Adds a call of `function` to the graph, and returns the reference to its output."""
    from grampus.sdk.tracing.recorder import changeable_results, encode_arguments

    given = dict(options)
    base, name = given.pop("base", None), given.pop("name", None)
    if "description" not in given and function.__doc__:
        given["description"] = first_line(function)
    node = trace.claim_name(str(name or base or function.__name__), explicit=name is not None)
    arguments = bind_arguments(trace, node, function, args, kwargs)
    for key, default in marked_defaults(function).items():
        arguments.setdefault(key, default)
    if trace.shared_state is not None:
        uses = trace.later_uses[node] = trace.shared_state.on_call(function, given)
        trace.shared_state.on_constants(function, arguments, uses)
    values, computed = encode_arguments(trace, trace.added, node, function, arguments, given)
    trace.read_order.on_call(node, changeable_results(function, arguments))
    if len(values) > 1 and not _takes_kwargs(function):
        values = dict(sorted(values.items()))
    if "<" in (call := call_of(function)):
        call = f"{function.__module__}:{_path_in_module(trace, node, function)}"
    return trace.add_task(node, Python(call, values, computed), given, function)


def _path_in_module(trace: Trace, node: str, function: Callable[..., Any]) -> str:
    from grampus.sdk.inner_tasks import path_of_inner

    try:
        return path_of_inner(function)
    except ValueError as error:
        trace.add_problem(f"tasks.{node}", str(error), function.__qualname__)
    # The enclosing function exists, so this causes no second error.
    outer = function.__qualname__.partition(".")[0]
    return outer if outer.isidentifier() else "unknown"


def _takes_kwargs(function: Callable[..., Any]) -> bool:
    parameters = inspect.signature(function).parameters.values()
    return any(each.kind is each.VAR_KEYWORD for each in parameters)


def bind_arguments(
    trace: Trace,
    node: str,
    function: Callable[..., Any],
    args: tuple[object, ...],
    kwargs: Mapping[str, object],
) -> dict[str, object]:
    """Returns the arguments by name, as Python would bind them. Defaults are left out: the function
    applies them when it runs. Adds a problem if they don't fit."""
    signature = inspect.signature(function)
    try:
        bound = signature.bind(*args, **kwargs).arguments
    except TypeError as error:
        from grampus.sdk.tracing.unknown_options import misplaced_options

        text = misplaced_options(
            function.__name__, signature.parameters, kwargs, TaskFunction.options
        )
        text = text or f"{function.__name__}(): {error}"
        if args and isinstance(args[0], Item) and "missing" in text:
            text += "; an element of `map` is one argument, also a pair from zip()"
        trace.add_problem(f"tasks.{node}", text, allowed=f"{function.__name__}{signature}")
        return {}
    values: dict[str, object] = {}
    for key, value in bound.items():
        kind = signature.parameters[key].kind
        if kind is inspect.Parameter.VAR_KEYWORD:
            values.update(value)
        elif kind is inspect.Parameter.VAR_POSITIONAL:
            values[STARRED] = list(value)
        else:
            values[key] = value
            if kind is inspect.Parameter.POSITIONAL_ONLY:
                values[STARRED] = []
                if key in kwargs:
                    text = f"`{key}` is both a positional and a keyword argument. Rename one"
                    trace.add_problem(f"tasks.{node}", text)
    return values


def first_line(function: Callable[..., Any]) -> str | None:
    """Returns the first line of the docstring of `function`, or None."""
    lines = (inspect.getdoc(function) or "").strip().splitlines()
    return lines[0] if lines else None
