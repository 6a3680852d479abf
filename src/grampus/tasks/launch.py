"""Derives from an assigned attempt the process that the warden starts: argv, environment, folder.

The worker itself handles only texts: it renders templates that consist of plain references.
Everything else (Jinja2, pickled or large inputs, Python, HTTP, SQL) is done by `runner` in the
process of the attempt, which gets a spec with all that it needs. A simple shell task starts without
any Python, which is much faster.
"""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import lru_cache
from typing import Any, Protocol

import msgspec
from msgspec import Struct

from grampus.domain.datasets.options import read_folders, write_folders
from grampus.domain.resources.booking import is_booked
from grampus.domain.run import Value
from grampus.domain.secrets.secret_names import cell_items, secret_names
from grampus.domain.templates.references import SECRET_ROOTS, TemplateError
from grampus.domain.templates.template import (
    is_simple,
    is_template,
    references,
    render_simple,
    sole_reference,
    tick_scope,
)
from grampus.domain.templates.values_in_code import check_values
from grampus.domain.workbench import is_interpreter
from grampus.domain.workflow import (
    REPORT_FILE,
    Notebook,
    Python,
    Serve,
    Shell,
    Sleep,
    Task,
    Wait,
    read_task,
)
from grampus.system.kept_release import import_root, kept
from grampus.tasks.failure import TaskFailure
from grampus.tasks.installer.variables import SETTINGS
from grampus.tasks.kinds import shell, sleep, wait
from grampus.tasks.secret_values import SecretValues
from grampus.tasks.spec import Input, Spec, encode_spec, runs_batch, scope_of

_BOOT = os.path.join(os.path.dirname(os.path.abspath(__file__)), "boot.py")
#: Linux limits the size of a new program's variables, so the runner sets longer ones.
_MAX_RENDERED = 16 * 1024
#: The program of a replica of a model.
_SERVING = "grampus.serving"


class InvocationFields(Protocol):
    """The fields of `protocol.Invocation`, which describes an attempt."""

    @property
    def run(self) -> str: ...
    @property
    def workflow(self) -> str: ...
    @property
    def version(self) -> int: ...
    @property
    def task(self) -> str: ...
    @property
    def attempt(self) -> int: ...
    @property
    def fencing_token(self) -> int: ...
    @property
    def spec(self) -> bytes: ...
    @property
    def params(self) -> bytes: ...
    @property
    def tick(self) -> int: ...
    @property
    def tz(self) -> str: ...
    @property
    def tick_start(self) -> int | None: ...
    @property
    def tick_covered(self) -> int | None: ...
    @property
    def seen(self) -> str: ...
    @property
    def outlined(self) -> bool: ...
    @property
    def passes_exception(self) -> bool: ...
    @property
    def files_are_read(self) -> bool: ...
    @property
    def result_is_read(self) -> bool: ...
    @property
    def later_uses(self) -> bytes: ...
    @property
    def inputs(self) -> dict[str, Value]: ...
    @property
    def refusal(self) -> str: ...
    @property
    def states(self) -> dict[str, str]: ...
    @property
    def secrets(self) -> dict[str, str]: ...


class LaunchSettings(Struct, frozen=True):
    """Settings for all attempts of a worker."""

    #: Environment variables of every task. Those of the task itself take precedence.
    env: dict[str, str]
    #: Whether Python functions may run in a fork of a process that has imported their module.
    warm: bool = True
    #: The worker's settings for pip and uv, which only notebooks get (`installer.variables`).
    installer: str = "{}"


class PythonEnvironment(Struct, frozen=True):
    """An environment that the worker has made for the requirements of a task or a model."""

    #: Path of its interpreter.
    python: str
    #: Folder from which it imports Grampus, after its own packages.
    packages: str

    def variables(self, path: str) -> dict[str, str]:
        """Returns the variables of its processes. `path` is PATH without it."""
        programs = os.path.dirname(self.python)
        found = {"PATH": os.pathsep.join(filter(None, (programs, path)))}
        return {**found, "VIRTUAL_ENV": os.path.dirname(programs)}


class Process(Struct, frozen=True):
    """A process for the warden to start. Its environment may contain secrets."""

    argv: list[str]
    env: dict[str, str]
    cwd: str
    #: Content of the file `$GRAMPUS_SPEC`; None if the process needs none.
    spec: bytes | None
    #: Whether it may be the process of an earlier attempt (`reuse`).
    is_shared: bool = False
    #: The interpreter of the runner, even if `argv` begins with another program.
    python: str = ""
    #: The variables of a Python task that only its own process sets.
    unrendered: tuple[str, ...] = ()
    #: Why it can't be a fork at all, and why not one that has imported its module.
    why_no_fork: str = ""
    why_no_module: str = ""
    #: The settings of the cache's watcher, if `argv` starts with that.
    watcher: str = ""

    def __repr__(self) -> str:
        return f"Process({self.argv[:1]})"


class Plan(Struct, frozen=True):
    """The part of a launch that depends only on the declaration of a task, and not on the
    attempt."""

    task: Task
    #: Whether it can start without the runner: a shell, sleep or wait task, or a replica of a
    #: model, with simple templates.
    direct: bool
    #: The variables of `env` without templates.
    plain_env: dict[str, str]
    #: The variables of `env` with templates.
    templated_env: dict[str, str]
    #: Whether there are other templates than those of `secret_env`.
    needs_scope: bool
    #: Names of the secrets that the task wants as files.
    secret_files: tuple[str, ...] = ()
    #: Whether a template may use `tick`, which takes longer to compute than the rest of the scope.
    needs_tick: bool = True
    #: The variables of `templated_env` whose whole value is a secret, with its name. This is
    #: the usual form, and a copy takes a fraction of the time to render it.
    secret_env: dict[str, str] = {}
    #: `reuse` of the task. `task` lacks it, because the runner of another interpreter may be older.
    is_shared: bool = False
    #: Whether it is booked or has a `stall`. Its shim then enforces its limits.
    is_booked: bool = False
    #: Whether it has `reuse: run`.
    shares_run: bool = False

    @property
    def is_shell(self) -> bool:
        """True if the output file is written by the user's command, and not by the runner."""
        return isinstance(self.task.action, Shell | Sleep)


_PARAMS = msgspec.json.Decoder(dict[str, Any])


@lru_cache(maxsize=4096)
def plan(spec: bytes) -> Plan:
    """Returns the plan of the task that `spec` declares. Raises TaskFailure when `spec` cannot be
    decoded, for example because a newer server has sent it."""
    try:
        task = read_task(spec)
    except msgspec.DecodeError as error:
        raise TaskFailure(f"this worker cannot read the task's declaration: {error}") from None
    if isinstance(task.action, Notebook) and task.action.report:
        task = msgspec.structs.replace(task, files=(REPORT_FILE, *task.files))
    env = task.env
    secret_env = {
        name: ".".join(map(str, path))
        for name, text in env.items()
        if (path := sole_reference(text)) and path[0] in SECRET_ROOTS
    }
    texts = [*(text for name, text in env.items() if name not in secret_env), task.cwd or ""]
    if isinstance(task.action, Shell):
        texts.append(task.action.command)
    if isinstance(task.action, Wait):
        texts.append(task.action.file or "")
    direct = isinstance(task.action, Shell | Sleep | Serve | Wait) and all(map(is_simple, texts))
    direct = direct and not cell_items(task)  # Only the runner gets the values.
    direct = direct and task.engine is None
    return Plan(
        msgspec.structs.replace(task, reuse=False, cache=False),
        direct,
        {name: text for name, text in env.items() if not is_template(text)},
        {name: text for name, text in env.items() if is_template(text)},
        any(map(is_template, texts)),
        secret_names(task).files,
        any("tick" in text for text in texts),
        secret_env,
        task.reuse is True and isinstance(task.action, Python),
        is_booked(task) or task.stall is not None,
        task.reuse == "run" and isinstance(task.action, Python),
    )


class _Given(Struct, frozen=True):
    """The fields of `Spec` that the worker chooses."""

    scratch: str
    source: str
    columns: tuple[str, ...] | None


def prepare(
    invocation: InvocationFields,
    settings: LaunchSettings,
    bundle: str | None,
    blob_path: Callable[[str], str],
    folder: str,
    environment: PythonEnvironment | None = None,
    secret_files: Mapping[str, str] | None = None,
    scratch: str = "",
    as_shown: Callable[[str], str] | None = None,
    columns: tuple[str, ...] | None = None,
) -> Process:
    """Returns the process to start for an attempt.

    `bundle`: folder of the unpacked bundle; None when the workflow has none.
    `blob_path`: returns the path of a blob, which has to be on disk already.
    `folder`: the working folder of this attempt alone: a copy of the bundle, or empty without one.
    `environment`: that of the packages that the task requires; None if the worker's own has them.
    `secret_files`: paths of the files that the process finds for `Plan.secret_files`.
    `scratch`, `columns`: see `Spec`.
    `as_shown`: translates paths, if the process sees `folder` at another one.
    Raises TaskFailure or TemplateError when the declaration or its values are wrong, and OSError.
    """
    imports = None if bundle is None else (as_shown or str)(folder)
    given = _Given(scratch, bundle or "", columns)
    process = _prepare(
        invocation, settings, imports, blob_path, folder, environment, secret_files, given
    )
    if as_shown is None:
        return process
    argv = [as_shown(process.argv[0]), *process.argv[1:]]
    return msgspec.structs.replace(process, argv=argv, cwd=as_shown(process.cwd))


def _prepare(
    invocation: InvocationFields,
    settings: LaunchSettings,
    import_folder: str | None,
    blob_path: Callable[[str], str],
    folder: str,
    environment: PythonEnvironment | None,
    secret_files: Mapping[str, str] | None,
    given: _Given,
) -> Process:
    if invocation.refusal:
        raise TaskFailure(invocation.refusal)
    task_plan = plan(invocation.spec)
    task = task_plan.task
    direct = task_plan.direct and all(_is_text(value) for value in invocation.inputs.values())
    scope: dict[str, Any] | None = None
    copied = _copy_secrets(task_plan, invocation.secrets) if task_plan.secret_env else {}
    if direct and (task_plan.needs_scope or copied is None):
        scope = simple_scope(invocation, task_plan, secret_files)
    common = settings.env
    if environment is not None:
        common = {**common, **environment.variables(common.get("PATH", ""))}
    env = {**common, **task_plan.plain_env, **identity_variables(invocation)}
    if isinstance(task.action, Notebook) or is_interpreter(invocation.workflow):
        env[SETTINGS] = settings.installer
    cwd = _cwd(task, scope, folder, None if task.image else common.get("HOME"))
    if isinstance(task.action, Wait) and (path := wait.path_in(invocation.seen)):
        # Only the first check has to render the path.
        return Process(wait.argv(path, invocation.seen), env, cwd, None)
    if not direct:
        unrendered: tuple[str, ...] = ()
        if task_plan.templated_env and isinstance(task.action, Python):
            env |= (rendered := _render_early(invocation, task_plan))
            unrendered = tuple(name for name in task_plan.templated_env if name not in rendered)
        process = _with_runner(
            invocation, task_plan, import_folder, blob_path, env, cwd, environment, given
        )
        return msgspec.structs.replace(process, unrendered=unrendered)
    if scope is not None:
        for name, text in task_plan.templated_env.items():
            env[name] = render_simple(text, scope, quote=False)
    elif copied:
        env |= copied
    action = task.action
    if isinstance(action, Wait):
        path = render_simple(action.file or "", scope or {}, quote=False)
        return Process(wait.argv(path, invocation.seen), env, cwd, None)
    if isinstance(action, Sleep):
        return Process(sleep.argv(action), env, cwd, None)
    if isinstance(action, Serve):
        threads = max(1, task.resources.cpu // 1000)
        own = {"GRAMPUS_BATCH": str(action.batch), "GRAMPUS_THREADS": str(threads)}
        if action.rows is not None:
            own["GRAMPUS_BATCH_ROWS"] = str(action.rows)
        if task.endpoint is not None and not task.endpoint.repeat:
            own["GRAMPUS_REPEAT"] = "false"
        if task.endpoint is not None and task.endpoint.ready_within is not None:
            own["GRAMPUS_READY_WITHIN"] = str(task.endpoint.ready_within)
        # The threads of a replica follow its `cpu`, not the setting for the worker's tasks.
        env = {n: v for n, v in env.items() if n in task.env or not n.endswith("_NUM_THREADS")}
        return Process([*_boot(environment), _SERVING], env | own, cwd, None)
    assert isinstance(action, Shell)
    command = action.command
    if scope is not None:
        command = render_simple(command, scope, quote=True)
        shell.check_variables({name: env[name] for name in task.env})
    argv = shell.argv(command)
    # The runner refuses these values, or warns about them.
    if argv is None or (scope is not None and check_values(action.command, scope)):
        return _with_runner(
            invocation, task_plan, import_folder, blob_path, env, cwd, environment, given
        )
    return Process(argv, env, cwd, None)


def simple_scope(
    invocation: InvocationFields, task_plan: Plan, secret_files: Mapping[str, str] | None
) -> dict[str, Any]:
    """Returns the scope of simple templates, without large and pickled inputs."""
    inputs = invocation.inputs.items()
    return scope_of(
        params=_PARAMS.decode(invocation.params),
        after=task_plan.task.after,
        outputs={n: msgspec.json.decode(v.data or b"") for n, v in inputs if _is_text(v)},
        tick=invocation.tick if task_plan.needs_tick else None,
        tz=invocation.tz,
        tick_start=invocation.tick_start,
        tick_covered=invocation.tick_covered,
        states=invocation.states,
        run=invocation.run,
        workflow=invocation.workflow,
        version=invocation.version,
        secrets=SecretValues(invocation.secrets, dict(secret_files or {})),
    )


def _render_early(invocation: InvocationFields, task_plan: Plan) -> dict[str, str]:
    """Returns the templated variables that a Python process can start with. Secrets aren't among
    them, because they would appear in `/proc/PID/environ`."""
    rendered: dict[str, str] = {}
    if not task_plan.needs_scope:
        return rendered
    scope = simple_scope(invocation, task_plan, None)
    for name, template in task_plan.templated_env.items():
        with suppress(TemplateError):  # The runner has all inputs, and reports real errors.
            if is_simple(template) and not references(template).secrets:
                text = render_simple(template, scope, quote=False)
                if len(text) <= _MAX_RENDERED and "\0" not in text:
                    rendered[name] = text
    return rendered


def _copy_secrets(task_plan: Plan, secrets: Mapping[str, str]) -> dict[str, str] | None:
    """Returns the values of `Plan.secret_env`. Returns None if one is missing, which rendering
    reports."""
    try:
        return {variable: secrets[name] for variable, name in task_plan.secret_env.items()}
    except KeyError:
        return None


def _is_text(value: Value) -> bool:
    """Returns True if the output of an upstream task is small JSON."""
    return value.encoding == "json" and value.data is not None


def identity_variables(invocation: InvocationFields) -> dict[str, str]:
    """Returns the environment variables that tell a task which attempt it is."""
    other = invocation.tick_start
    ends = (invocation.tick, invocation.tick if other is None else other)
    return {
        "GRAMPUS_RUN": invocation.run,
        "GRAMPUS_WORKFLOW": invocation.workflow,
        "GRAMPUS_TASK": invocation.task,
        "GRAMPUS_ATTEMPT": str(invocation.attempt),
        "GRAMPUS_FENCING_TOKEN": str(invocation.fencing_token),
        "GRAMPUS_TICK": str(invocation.tick),
        "GRAMPUS_TICK_DATE": _date(invocation.tick, invocation.tz),
        "GRAMPUS_TICK_START": str(min(ends)),
        "GRAMPUS_TICK_END": str(max(ends)),
        "GRAMPUS_TICK_TZ": invocation.tz,
    }


@lru_cache(maxsize=256)
def _date(tick: int, tz: str) -> str:
    return str(tick_scope(tick, tz)["date"])


def _cwd(task: Task, scope: dict[str, Any] | None, default: str, home: str | None) -> str:
    if task.cwd is None:
        return default
    cwd = task.cwd
    if is_template(cwd):
        if scope is None:
            return default  # The runner renders the template, and changes the folder.
        cwd = render_simple(cwd, scope, quote=False)
    if home and cwd.partition("/")[0] == "~":  # Tasks may have another home than the worker.
        cwd = home + cwd[1:]
    return os.path.join(default, os.path.expanduser(cwd))


def _with_runner(
    invocation: InvocationFields,
    task_plan: Plan,
    bundle: str | None,
    blob_path: Callable[[str], str],
    env: dict[str, str],
    cwd: str,
    environment: PythonEnvironment | None,
    given: _Given,
) -> Process:
    """Returns the process of an attempt that needs `runner`."""
    is_notebook = isinstance(task_plan.task.action, Notebook)
    if isinstance(task_plan.task.action, Serve):
        raise TaskFailure("the templates of a model service have to be simple references")
    has_pickles = any(value.encoding == "pickle" for value in invocation.inputs.values())
    spec = Spec(
        run=invocation.run,
        workflow=invocation.workflow,
        version=invocation.version,
        task=task_plan.task,
        reads=read_folders(task_plan.task),
        writes=write_folders(task_plan.task),
        attempt=invocation.attempt,
        fencing_token=invocation.fencing_token,
        params=_PARAMS.decode(invocation.params),
        tick=invocation.tick,
        tz=invocation.tz,
        tick_start=invocation.tick_start,
        tick_covered=invocation.tick_covered,
        states=invocation.states,
        seen=invocation.seen,
        outlined=invocation.outlined,
        passes_exception=invocation.passes_exception,
        files_are_read=invocation.files_are_read,
        result_is_read=invocation.result_is_read,
        later_uses=invocation.later_uses,
        scratch=given.scratch,
        source=given.source,
        columns=given.columns,
        blobs=os.path.dirname(os.path.dirname(blob_path("0" * 64))) if has_pickles else "",
        # A shared process has the folder of its first attempt, and gets that from its shim.
        bundle=None if task_plan.is_shared else bundle,
        inputs={
            name: Input(value.encoding, data=value.data)
            if value.blob is None
            else Input(value.encoding, path=blob_path(value.blob))
            for name, value in invocation.inputs.items()
        },
        # The kernel that a notebook names may be one without the packages.
        kernel=_boot(environment)
        if is_notebook and (environment or task_plan.task.requires)
        else [],
    )
    # A notebook is executed by the worker's own Jupyter; only its kernel is in the environment.
    argv = _interpreter(task_plan.task, env, cwd, None if is_notebook else environment)
    # A batch has to watch the import, to know the module's caches and seeds.
    why_no_module = "it sets `batch`" if runs_batch(spec) else ""
    return Process(
        argv,
        env,
        cwd,
        encode_spec(spec),
        is_shared=task_plan.is_shared,
        python=argv[0],
        why_no_module=why_no_module,
    )


def _boot(environment: PythonEnvironment | None) -> list[str]:
    """Returns the command that runs `boot.py` in `environment`, or in the worker's own if that is
    None."""
    if environment is None:
        return [sys.executable, kept(_BOOT), import_root()]
    return [environment.python, kept(_BOOT), environment.packages]


def _interpreter(
    task: Task, env: dict[str, str], cwd: str, environment: PythonEnvironment | None
) -> list[str]:
    """Returns the command that runs `boot.py`, by the interpreter that the task names. Raises
    TaskFailure if there is no such interpreter."""
    wanted = task.python
    if wanted is None or task.image is not None or not isinstance(task.action, Python):
        return _boot(environment)
    name = os.path.expanduser(wanted)
    found = shutil.which(os.path.join(cwd, name) if os.sep in name else name, path=env.get("PATH"))
    if found is None:
        raise TaskFailure(f"python: there is no interpreter {wanted!r} on this worker")
    return [found, kept(_BOOT)]


__all__ = [
    "InvocationFields",
    "LaunchSettings",
    "Plan",
    "Process",
    "PythonEnvironment",
    "TaskFailure",
    "TemplateError",
    "identity_variables",
    "plan",
    "prepare",
    "simple_scope",
]
