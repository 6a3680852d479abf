"""Converts SEATUNNEL tasks, after DolphinScheduler's SeatunnelTask and its subclasses."""

from __future__ import annotations

import json
import shlex
from typing import Any, Literal

from grampus.importers.dolphinscheduler.export import Part
from grampus.importers.dolphinscheduler.launcher import Launcher, option
from grampus.importers.draft import Unconvertible

_RUN_MODES = {"NONE": "", "RUN": "run", "RUN_APPLICATION": "run-application"}


class _Seatunnel(Part, frozen=True):
    startup_script: str
    use_custom: bool = False
    raw_script: str = ""
    resource_list: tuple[Any, ...] = ()
    deploy_mode: str = ""
    run_mode: Literal["NONE", "RUN", "RUN_APPLICATION"] = "NONE"
    master: str = ""
    master_url: str = ""
    others: str = ""


def convert_seatunnel(launcher: Launcher) -> dict[str, Any]:
    params = launcher.task.params(_Seatunnel)
    launcher.uses_cluster = params.deploy_mode != "local" or "flink" in params.startup_script
    mode = option("--deploy-mode ", params.deploy_mode)
    if "spark" in params.startup_script:
        arguments = [mode, f"--master {_master(params)}"]
    elif "flink" in params.startup_script:
        arguments = [option("--deploy-mode ", _RUN_MODES[params.run_mode]), params.others]
    else:
        arguments = [mode, params.others]
    program = '"${SEATUNNEL_HOME:+$SEATUNNEL_HOME/bin/}"' + shlex.quote(params.startup_script)
    config = f'--config "$PWD/{_config(launcher, params)}"'
    return launcher.action(launcher.command(program, config, *arguments))


def _master(params: _Seatunnel) -> str:
    master = "local" if params.deploy_mode == "local" else params.master.lower()
    if master in ("local", "yarn"):
        return master
    if not (master and params.master_url):
        raise Unconvertible("it has no Spark master")
    return f"{master}://{params.master_url}"


def _config(launcher: Launcher, params: _Seatunnel) -> str:
    """SeaTunnel chooses the format by the file's extension."""
    if params.use_custom:
        source, extension = params.raw_script, "json" if _is_json(params.raw_script) else "conf"
    elif len(params.resource_list) > 1:
        raise Unconvertible("it has several configuration files: keep one")
    else:
        path, source = launcher.take_resource()
        extension = path.rpartition(".")[2] if path.endswith((".json", ".sql")) else "conf"
    if not source.strip():
        raise Unconvertible("it has no configuration")
    # Without a leading dot, because Hadoop hides such files when they are shipped to a cluster.
    return launcher.write(f"seatunnel_task.{extension}", launcher.expand(source, "config"), "json")


def _is_json(text: str) -> bool:
    try:
        json.loads(text)
    except (ValueError, RecursionError):
        return False
    return True
