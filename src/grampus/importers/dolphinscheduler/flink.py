"""Converts FLINK tasks, after DolphinScheduler's FlinkArgsUtils."""

from __future__ import annotations

from typing import Any, Literal

from grampus.importers.dolphinscheduler.hadoop import Application
from grampus.importers.dolphinscheduler.launcher import Launcher, escape, option
from grampus.importers.draft import Unconvertible
from grampus.importers.templates import Text

_FOLDER = '"${FLINK_HOME:+$FLINK_HOME/bin/}"'


class _Flink(Application, frozen=True):
    deploy_mode: Literal["local", "standalone", "cluster", "application"] = "cluster"
    flink_version: str = "<1.10"
    slot: int = 0
    task_manager: int = 0
    job_manager_memory: str = ""
    task_manager_memory: str = ""
    parallelism: int = 0
    init_script: str = ""

    @property
    def is_on_yarn(self) -> bool:
        return self.deploy_mode in ("cluster", "application")


def convert_flink(launcher: Launcher) -> dict[str, Any]:
    params = launcher.task.params(_Flink)
    # Even in local mode, `flink run` submits to the cluster of its configuration.
    launcher.uses_cluster = True
    build = _sql_client if params.program_type == "SQL" else _run
    return launcher.action(build(launcher, params))


def _run(launcher: Launcher, params: _Flink) -> Text:
    queue = "-Dyarn.application.queue="
    if not params.is_on_yarn:
        arguments = ["run"]
    elif params.deploy_mode == "application":
        arguments = ["run-application -t yarn-application"]
    elif params.flink_version in (">=1.12", ">=1.13"):
        arguments = ["run -t yarn-per-job"]
    else:
        arguments, queue = ["run -m yarn-cluster"], "-yqu "
    if params.is_on_yarn:
        arguments += [
            option("-ys ", params.slot),
            option("-ynm ", escape(params.app_name)),
            option("-yn ", params.task_manager) if params.flink_version == "<1.10" else "",
            option("-yjm ", params.job_manager_memory),
            option("-ytm ", params.task_manager_memory),
        ]
    file = launcher.main_file(params.main_jar, params.program_type)
    return launcher.command(
        f"{_FOLDER}flink",
        *arguments,
        option("-p ", params.parallelism),
        "-sae",
        params.others,
        params.queue(launcher, queue) if params.is_on_yarn else "",
        option("-c ", params.java_class),
        f"-py {file}" if params.program_type == "PYTHON" else file,
        params.main_args,
    )


def _sql_client(launcher: Launcher, params: _Flink) -> Text:
    if not params.raw_script.strip():
        raise Unconvertible("it has no statement")
    settings = ["execution.target=local"] if params.deploy_mode == "local" else []
    if params.is_on_yarn:
        settings = [
            "execution.target=yarn-per-job",
            option("taskmanager.numberOfTaskSlots=", params.slot),
            option("yarn.application.name=", escape(params.app_name)),
            option("jobmanager.memory.process.size=", params.job_manager_memory),
            option("taskmanager.memory.process.size=", params.task_manager_memory),
            params.queue(launcher, "yarn.application.queue="),
        ]
    settings.append(option("parallelism.default=", params.parallelism))
    init = "".join(f"set {each};\n" for each in settings if each) + params.init_script
    return launcher.command(
        f"{_FOLDER}sql-client.sh",
        "-i " + launcher.write(".init.sql", launcher.expand(init, "sql")),
        "-f " + launcher.write(".task.sql", launcher.expand(params.raw_script, "sql")),
        params.others,
    )
