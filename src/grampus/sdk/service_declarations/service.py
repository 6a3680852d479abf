"""Declares a Python function as a service: `@service`."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Generic, ParamSpec, TypeVar, overload

from grampus.domain.workflow import Python
from grampus.sdk.declare import Duration, first_line
from grampus.sdk.loop_variables import LoopVariables
from grampus.sdk.tracing import declared
from grampus.sdk.tracing.field_reader import FieldReader
from grampus.sdk.tracing.known_options import checks_options
from grampus.sdk.tracing.requirements import default_requires, read_requires
from grampus.sdk.tracing.trace import Traced, display_path

P = ParamSpec("P")
R = TypeVar("R")


class ServiceFunction(Generic[P, R]):
    """A function with `@service`. A call runs the plain function (`__wrapped__`), so that it can be
    tried with `PORT=8000 python FILE`."""

    __wrapped__: Callable[P, R]

    def __init__(self, function: Callable[P, R], options: Mapping[str, Any]) -> None:
        self._options = dict(options)
        functools.update_wrapper(self, function)
        self._loop = LoopVariables(function)

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> R:
        return self.__wrapped__(*args, **kwargs)

    @property
    def name(self) -> str:
        """The name of the service: that of the function, unless `@service` has another."""
        return str(self._options.get("name") or self.__wrapped__.__name__)

    @property
    def source(self) -> Path:
        """The Python file that contains the function."""
        return Path(self.__wrapped__.__code__.co_filename)

    def trace(self) -> Traced:
        """Returns the service as a workflow with one task, and its problems. Runs nothing."""
        from grampus.sdk.flow import finish
        from grampus.sdk.tracing.service_fields import SERVICE, make_service

        function, reader = self.__wrapped__, FieldReader()
        place = (display_path(str(self.source)), function.__code__.co_firstlineno)
        reader.places[""] = place
        if fault := self._loop.fault_on_worker(self.__wrapped__):
            reader.add_problem("", f"{fault}: pass what differs in `env`")
        if "<" in function.__qualname__:
            text = "a service has to be at the top level of its module, where a worker can find it"
            reader.add_problem("", text, function.__qualname__)
        for name, parameter in inspect.signature(function).parameters.items():
            variable = parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD)
            if parameter.default is parameter.empty and not variable:
                text = "a service is called without arguments: read PORT and others in os.environ"
                reader.add_problem("", f"`{name}` needs a default: {text}")
        given = {key: value for key, value in self._options.items() if value is not None}
        given.setdefault("description", first_line(function))
        include, python = given.pop("include", ()), given.pop("python", None)
        given.pop("name", None)
        done = reader.read_fields(given, "", SERVICE)
        if not (python or done.get("image")) and (lock := default_requires(self.source.parent)):
            done.setdefault("requires", lock)
        if "requires" in done:
            done["requires"] = read_requires(
                reader, done["requires"], "requires", self.source.parent
            )
        action = Python(f"{function.__module__}:{function.__qualname__}")
        interpreter = None if python is None else str(python)
        workflow, replicas = make_service(reader, self.name, action, interpreter, done)
        is_consequence = reader.consequence_filter()
        workflow, found = finish(workflow, reader.places)
        problems = [*reader.problems, *(each for each in found if not is_consequence(each))]
        functions = {workflow.tasks[0].name: function}
        return Traced(workflow, functions, tuple(problems), tuple(include), reader.places, replicas)


@overload
def service(function: Callable[P, R], /) -> ServiceFunction[P, R]: ...
@overload
def service(
    *,
    name: str | None = None,
    replicas: int | Mapping[str, Any] | None = None,
    health: str | Mapping[str, Any] | None = None,
    resources: Mapping[str, Any] | None = None,
    labels: Mapping[str, Any] | None = None,
    image: str | None = None,
    mounts: Sequence[str] | str | None = None,
    update: Mapping[str, Any] | None = None,
    exclusive: bool | None = None,
    port: bool | None = None,
    exposed: bool | None = None,
    strip_path: bool | None = None,
    repeat: bool | None = None,
    concurrency: int | None = None,
    drain: Duration | None = None,
    record: bool | Mapping[str, Any] | None = None,
    group: str | None = None,
    priority: int | None = None,
    env: Mapping[str, Any] | None = None,
    cwd: str | None = None,
    python: str | None = None,
    requires: Sequence[str] | str | None = None,
    secrets: Sequence[str] | str | None = None,
    grace: Duration | None = None,
    description: str | None = None,
    include: Sequence[str] | None = None,
) -> Callable[[Callable[P, R]], ServiceFunction[P, R]]: ...


@checks_options
def service(
    function: Callable[..., Any] | None = None,
    /,
    *,
    name: str | None = None,
    replicas: int | Mapping[str, Any] | None = None,
    health: str | Mapping[str, Any] | None = None,
    resources: Mapping[str, Any] | None = None,
    labels: Mapping[str, Any] | None = None,
    image: str | None = None,
    mounts: Sequence[str] | str | None = None,
    update: Mapping[str, Any] | None = None,
    exclusive: bool | None = None,
    port: bool | None = None,
    exposed: bool | None = None,
    strip_path: bool | None = None,
    repeat: bool | None = None,
    concurrency: int | None = None,
    drain: Duration | None = None,
    record: bool | Mapping[str, Any] | None = None,
    group: str | None = None,
    priority: int | None = None,
    env: Mapping[str, Any] | None = None,
    cwd: str | None = None,
    python: str | None = None,
    requires: Sequence[str] | str | None = None,
    secrets: Sequence[str] | str | None = None,
    grace: Duration | None = None,
    description: str | None = None,
    include: Sequence[str] | None = None,
) -> Any:
    """Declares a function as a service: a long-running program that you reach over the network.

        @service(replicas=2, health="/healthz", resources={"memory": "500M"})
        def dashboard():
            port = int(os.environ["PORT"])
            ThreadingHTTPServer(("127.0.0.1", port), Pages).serve_forever()

    The function must be at the top level of its module, listen on 127.0.0.1 on the port in `PORT`,
    and never return. Start it with `grampus service apply FILE`. Request paths begin with
    `GRAMPUS_PATH`, such as `/services/dashboard`.

    `name`: defaults to the function's name.
    `replicas`: how many processes to run. Default: the last `grampus service scale`, initially 1.
        To follow the load, pass a dict with `max`, and optionally `min` (default: 1), `target`
        (5 concurrent requests per replica) and `down_after` ("5m").
    `health`: the health check: a path that responds with a status below 400, or a dict with `http`
        and `every`. Default: checks every 5s that the port accepts connections.
    `resources`: one replica's `memory` (such as "500M"), `cpu` (such as 0.5) and `gpu`, as for
        `task`. They are reserved on the worker, and are limits only with `"enforce": True`.
    `update`: `surge` is the number of extra replicas during an update (default: 1), and
        `ready_within` is how long a replica has to become ready (default: "5m"). For a canary
        rollout, add `steps` such as [5, 25, 100], the percentage of requests in each step. `each`
        (default: "2m") and `least` (default: 200 requests) set the length of a step. `gates` such
        as {"errors": "1%", "p99": "1.5x"} reject a version that does that much worse than the live
        one. With {"workflow": "evaluate"}, that workflow has to succeed first. For a model,
        {"answers": False} ignores refused requests and empty outputs.
    `exclusive`: never runs two replicas at once. An update stops the old one first.
    `port`: False for a program that serves no requests, such as a queue's consumer.
    `exposed`: lets it listen on other addresses than 127.0.0.1, where its port has no login.
    `strip_path`: removes GRAMPUS_PATH from requests, for programs without a base path option.
    `repeat`: lets the gateway resend any request whose response was lost, not just a GET.
    `concurrency`: the most requests that a replica gets at once. The others wait at the gateway.
        Default: no limit.
    `drain`: how long a replica may take to finish its open requests before it is stopped. Default:
        "5m", or "1m" if the service is exclusive.
    `record`: True keeps its POST requests and their responses in the dataset `NAME.records`. To set
        limits, pass a dict such as {"sample": "10%", "keep": "30d", "size": "256M"}.
    `group`, `priority`, `env`, `cwd`, `python`, `secrets`, `grace`, `labels`, `image`, `mounts`,
        `description`: see `task`.
    `requires`: Python packages such as ["duckdb==1.4"], or a requirements file.
    `include`: see `workflow`.
    """
    options = {key: value for key, value in locals().items() if key != "function"}
    if function is None:
        return lambda decorated: declared.record(
            ServiceFunction(_check_function(decorated), options)
        )
    return declared.record(ServiceFunction(_check_function(function), options))


def _check_function(found: object) -> Callable[..., Any]:
    """Returns `found`. Raises TypeError when it cannot become a service."""
    if not inspect.isfunction(found):
        raise TypeError(f"@service is for functions, not for {found!r}")
    return found
