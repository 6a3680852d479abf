"""Reports the installed hooks that only Airflow's scheduler would call."""

from __future__ import annotations

from typing import Any

from airflow import settings as airflow_settings
from msgspec.structs import replace

from grampus.domain.airflow.facts import DagFacts, Finding
from grampus.tasks.airflow.library import is_before
from grampus.tasks.airflow.names import conf, get_listener_manager

_OF_ASSETS = ("on_dataset_", "on_asset_")


def uncalled_hooks() -> list[str]:
    hooks = [
        (name, getattr(each, name))
        for each in get_listener_manager().pm.get_plugins()
        for name in dir(each)
        if name.startswith(("on_dag_run_", *_OF_ASSETS))
    ]
    # The tasks of Airflow 2 call task_instance_mutation_hook too, but too late for placing.
    if is_before(3, 2):
        policies = airflow_settings.POLICY_PLUGIN_MANAGER
    else:
        policies = airflow_settings.get_policy_plugin_manager()
    hook = policies.hook.task_instance_mutation_hook
    hooks += [(hook.name, each.function) for each in hook.get_hookimpls()]
    return sorted({f"{name} in {_module_of(x)}" for name, x in hooks if _has_effect(name, x)})


def _module_of(function: Any) -> str:
    return str(getattr(function, "__module__", ""))


def _has_effect(name: str, function: Any) -> bool:
    module = _module_of(function)
    if name != "task_instance_mutation_hook":
        # The listeners of these libraries only send telemetry to their makers.
        return not module.startswith(("cosmos.", "dagfactory."))
    if module.startswith("cosmos."):
        return bool(conf.get("cosmos", "watcher_dbt_execution_queue", fallback=""))
    return True


def with_hooks(dag: DagFacts, hooks: list[str]) -> DagFacts:
    has_outlets = any(task.outlets for task in dag.tasks)
    if not (hooks := [each for each in hooks if has_outlets or not each.startswith(_OF_ASSETS)]):
        return dag
    text = f"these hooks of your plugins and settings aren't called: {', '.join(hooks)}"
    return replace(dag, findings=(*dag.findings, Finding(text, dag.line, difference="no_effect")))
