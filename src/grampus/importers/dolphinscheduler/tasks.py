"""Converts the tasks of one workflow, with their options and dependencies."""

from __future__ import annotations

from typing import Any

from grampus.importers.dolphinscheduler.branches import (
    checked_tasks,
    convert_conditions,
    convert_switch,
)
from grampus.importers.dolphinscheduler.catalog import SUB_WORKFLOWS, Catalog, Entry
from grampus.importers.dolphinscheduler.datax import convert_datax
from grampus.importers.dolphinscheduler.dependent import find_waits, read_items
from grampus.importers.dolphinscheduler.export import TaskDefinition, Timing
from grampus.importers.dolphinscheduler.flink import convert_flink
from grampus.importers.dolphinscheduler.graph import BRANCHING
from grampus.importers.dolphinscheduler.hadoop import (
    convert_hive,
    convert_map_reduce,
    convert_spark,
)
from grampus.importers.dolphinscheduler.http import convert_http
from grampus.importers.dolphinscheduler.launcher import Launcher
from grampus.importers.dolphinscheduler.ml import convert_dvc, convert_mlflow
from grampus.importers.dolphinscheduler.params import Scope
from grampus.importers.dolphinscheduler.passwords import (
    Passwords,
    find_passwords,
    is_password,
    without_passwords,
)
from grampus.importers.dolphinscheduler.scripts import convert_python, convert_shell
from grampus.importers.dolphinscheduler.seatunnel import convert_seatunnel
from grampus.importers.dolphinscheduler.sql import convert_sql
from grampus.importers.draft import Draft, Unconvertible
from grampus.importers.templates import template

Fields = dict[str, Any]
_NOTHING: Fields = {"shell": "true"}
_PRIORITIES = {"HIGHEST": 2, "HIGH": 1, "MEDIUM": 0, "LOW": -1, "LOWEST": -2}
_COMMANDS = {
    "SHELL": convert_shell,
    "PYTHON": convert_python,
    "SPARK": convert_spark,
    "MR": convert_map_reduce,
    "HIVECLI": convert_hive,
    "FLINK": convert_flink,
    "DATAX": convert_datax,
    "SEATUNNEL": convert_seatunnel,
    "DVC": convert_dvc,
    "MLFLOW": convert_mlflow,
}
_ON_SERVERS = ("DEPENDENT", *BRANCHING, *SUB_WORKFLOWS)
_ON_WORKERS = (*_COMMANDS, "SQL", "HTTP")


class TaskConverter:
    def __init__(self, draft: Draft, entry: Entry, catalog: Catalog) -> None:
        self._draft, self._entry, self._catalog = draft, entry, catalog
        self._graph = entry.graph
        #: Tasks without a worker group or an environment get those of the schedule.
        self._timing = entry.export.schedule or Timing("")
        self._conditions: dict[int, str] = {}
        #: The tasks that start an application which can outlive them.
        self._on_cluster: list[int] = []

    def convert(self) -> dict[str, Fields]:
        """Returns the field `tasks`. A refused task has its settings instead of an action."""
        tasks: dict[str, Fields] = {}
        for code in self._graph.order:
            tasks |= self._convert(self._graph.tasks[code])
        if self._on_cluster:
            names = ", ".join(self._graph.names[code] for code in self._on_cluster)
            self._draft.warn(
                f"{self._draft.name}: an application can keep running on its cluster after a"
                " cancel, a timeout or the loss of a worker, and a retry can overlap it. Stop it"
                f" there yourself. This affects: {names}"
            )
        return tasks

    def _convert(self, task: TaskDefinition) -> dict[str, Fields]:
        """Returns the task, after the tasks that it needs for a delay or for several waits."""
        draft, name = self._draft, self._graph.names[task.code]
        about = [task.name] * (task.name != name) + [task.description] * bool(task.description)
        about += ["switched off in DolphinScheduler"] * (task.flag == "NO")
        fields: Fields = {"description": ": ".join(about)} if about else {}
        edges: Fields = {}
        options: Fields = {}
        actions: list[Fields] = []
        with draft.part(f"task {task.name}"):
            edges = self._graph.edges(task)
        if task.code in self._conditions:
            branching = self._graph.tasks[self._graph.upstream[task.code][0]]
            if edges and branching.task_type == "CONDITIONS":
                ended = [self._graph.names[code] for code in checked_tasks(branching)]
                edges["after"].append({"ended": ended})
            edges["when"] = f"{{{{ {self._conditions[task.code]} }}}}"
        with draft.part(f"task {task.name}"):
            actions = self._actions(task)
        with draft.part(f"task {task.name}"):
            options = self._options(task)
        actions = [action | options for action in actions or [_original(task)]]
        tasks: dict[str, Fields] = {}
        if task.delay_time > 0 and task.flag == "YES":
            delay = self._graph.unique.add(f"{name}_delay", "")
            tasks[delay], edges = {"sleep": f"{task.delay_time}m", **edges}, {"after": [delay]}
        if len(actions) > 1:
            waits = {
                self._graph.unique.add(f"{name}_wait", ""): _with_edges(each, edges)
                for each in actions
            }
            can_skip = any("when" in each for each in actions)
            edges = {"after": {"either": list(waits)} if can_skip else list(waits)}
            tasks, actions = tasks | waits, [_NOTHING]
        tasks[name] = fields | actions[0] | edges
        with draft.part(f"task {task.name}"):
            if self._graph.may_fail(task):
                tasks[name]["optional"] = True
        return tasks

    def _actions(self, task: TaskDefinition) -> list[Fields]:
        kind, entry = task.task_type, self._entry
        if task.flag == "NO":
            if kind in BRANCHING:
                raise Unconvertible(
                    f"a {kind} task that is switched off chooses no branch: remove it"
                )
            return [_NOTHING]
        if task.is_cache == "YES":
            raise Unconvertible("cached execution has no equivalent: switch it off")
        params = (*task.local_params("IN").values(), *task.local_params("OUT").values())
        if any(each.type == "FILE" for each in params):
            raise Unconvertible("it passes a FILE parameter: use a path on a shared disk")
        passwords = Passwords(self._draft, task, self._catalog.secrets)
        scope = Scope(
            entry.export, self._graph, entry.globals, self._catalog.settings.project, task,
            passwords if kind in (*_COMMANDS, "HTTP") else None,
        )  # fmt: skip
        match kind:
            case _ if kind in _COMMANDS:
                return [self._command(task, scope, passwords)]
            case "SQL":
                return [self._sql(task, scope)]
            case "HTTP":
                self._note(task, "its connect and socket timeouts are not kept: set a `timeout`")
                return [convert_http(task, scope, passwords)]
            case "DEPENDENT":
                return self._waits(task)
            case "SWITCH":
                self._conditions |= convert_switch(task, self._graph, scope)
            case "CONDITIONS":
                self._conditions |= convert_conditions(task, self._graph)
            case _ if kind in SUB_WORKFLOWS:
                return [self._sub_workflow(task, scope)]
            case _:
                raise Unconvertible(f"tasks of type {kind} are not converted: write a `shell` task")
        return [_NOTHING]

    def _command(self, task: TaskDefinition, scope: Scope, passwords: Passwords) -> Fields:
        own, settings = task.environment_code, self._catalog.settings
        environment = own if own > 0 else self._timing.environment_code
        launcher = Launcher(self._draft, task, scope, passwords, settings, environment)
        action = _COMMANDS[task.task_type](launcher)
        if launcher.uses_cluster:
            self._on_cluster.append(task.code)
        if task.task_type not in ("SHELL", "PYTHON"):
            self._draft.note(
                f"install the program for {task.task_type} tasks on your workers, and give the"
                " tasks the variables from dolphinscheduler_env.sh"
            )
        return action

    def _sql(self, task: TaskDefinition, scope: Scope) -> Fields:
        action = convert_sql(self._draft, task, scope)
        if task.task_params.get("type") in ("HIVE", "SPARK", "KYUUBI"):
            self._on_cluster.append(task.code)
        values = action["sql"].get("params", {})
        has_password = any(is_password(name, str(value)) for name, value in values.items())
        if has_password or any(find_passwords(action["sql"]["statement"], "sql")):
            self._draft.warn(
                f"{self._draft.name}: task {task.name} seems to contain a password, and SQL"
                " statements cannot use secrets: check it before you share the file"
            )
        return action

    def _sub_workflow(self, task: TaskDefinition, scope: Scope) -> Fields:
        child = self._catalog.started_by(task)
        self._draft.uses.add(child.name)
        _check_inherited(task, child)
        params = {}
        for name in sorted(child.uses):
            levels, local = scope.levels(name), task.local_params("IN").get(name)
            if "upstream" in levels or (local and local.text not in ("", f"${{{name}}}")):
                raise Unconvertible(
                    f"releases of DolphinScheduler differ in whether {child.name} gets the value of"
                    f" {name} from here: pass it in `params`, or make it a global parameter"
                )
            if "global" in levels:
                value = template(scope.find_global(name))
                params[child.globals.names[name]] = value
            elif name in child.globals.inherited and name not in child.globals.declared:
                raise Unconvertible(
                    f"{child.name} needs the parameter {name}, which is not set here"
                )
        return {"workflow": {"name": child.name, "params": params} if params else child.name}

    def _waits(self, task: TaskDefinition) -> list[Fields]:
        items = read_items(task)
        if not items:
            self._note(task, "it has no dependencies, so it succeeds at once")
            return [_NOTHING]
        waits = []
        for item in items:
            other = self._catalog.find(item.definition_code)
            self._draft.uses.add(other.name)
            after = other.name
            if item.dep_task_code > 0:
                if item.dep_task_code not in other.graph.names:
                    raise Unconvertible(f"{other.name} has no task {item.dep_task_code}")
                after += f"/{other.graph.names[item.dep_task_code]}"
            own, awaited = self._catalog.inherited_ticks(self._entry), self._catalog.ticks_of(other)
            if item.dep_task_code < 0:
                self._note(task, f"it waits for the whole run of {other.name}, not for each task")
            for by, condition in find_waits(item.date_value, own, awaited):
                wait: Fields = {"wait": {"after": after} | ({"tick": by} if by else {})}
                waits.append(wait | ({"when": f"{{{{ {condition} }}}}"} if condition else {}))
        self._draft.note(
            "a wait for another workflow continues after that one fails, so that you can rerun it,"
            " and gives up after its `timeout` (default: 1d). Runs that you start by hand count"
            " only with --tick"
        )
        return waits

    def _options(self, task: TaskDefinition) -> Fields:
        fields: Fields = {}
        if task.flag == "NO" or task.task_type in BRANCHING:
            return fields
        if task.timeout_flag == "OPEN" and task.timeout > 0:
            if "FAILED" in task.timeout_notify_strategy:
                fields["timeout"] = f"{task.timeout}m"
            else:
                self._note(
                    task, "its timeout only warns. For an alert, give the workflow a `deadline`"
                )
        if task.task_type in _ON_SERVERS:
            if task.task_group_id:
                raise Unconvertible(
                    f"a {task.task_type} task cannot take a place in a task group: use"
                    " `max_active_runs`, or give other tasks a `pool`"
                )
            return fields
        if task.fail_retry_times > 0:
            fields["retry"] = {
                "max": task.fail_retry_times,
                "delay": f"{task.fail_retry_interval}m",
            }
        group = self._timing.worker_group if task.worker_group == "default" else task.worker_group
        if group != "default":
            fields["group"] = group
            self._draft.note(f"start workers with --group {group}")
        if task.task_group_id:
            fields["pool"] = pool = f"task_group_{task.task_group_id}"
            self._draft.note(f"create the pool for a task group: grampus pool set {pool} SIZE")
        if priority := _PRIORITIES[task.task_priority]:
            fields["priority"] = priority
        if task.cpu_quota > 0 or task.memory_max > 0:
            self._note(
                task, "its CPU and memory quotas were left out. To keep them, add `resources`"
            )
        return fields

    def _note(self, task: TaskDefinition, text: str) -> None:
        self._draft.note(f"{self._draft.name}: task {task.name}: {text}")


def _original(task: TaskDefinition) -> Fields:
    """Returns the settings of a refused task, in a field that keeps it from being published."""
    settings = {"taskType": task.task_type, **without_passwords(task.task_params)}
    if task.environment_code > 0:
        settings["environmentCode"] = task.environment_code
    return {"dolphinscheduler": settings}


def _with_edges(wait: Fields, edges: Fields) -> Fields:
    """A wait that begins a branch can have two conditions."""
    fields = wait | edges
    if "when" in wait and "when" in edges:
        fields["when"] = f"{{{{ ({edges['when'][3:-3]}) and {wait['when'][3:-3]} }}}}"
    return fields


def _check_inherited(task: TaskDefinition, child: Entry) -> None:
    """The tasks of a sub-workflow default to the worker group and environment of its caller."""
    for each in child.export.task_definition_list:
        if each.flag == "NO" or each.task_type not in (*_ON_WORKERS, *SUB_WORKFLOWS):
            continue
        takes_environment = each.environment_code <= 0 and each.task_type not in ("SQL", "HTTP")
        if task.worker_group != "default" and each.worker_group == "default":
            what = f"worker group {task.worker_group}"
        elif task.environment_code > 0 and takes_environment:
            what = f"environment {task.environment_code}"
        else:
            continue
        raise Unconvertible(
            f"it passes the {what} to {each.name} in {child.name}: set it on that task"
        )
