"""Runs `ray start`, which passes all but one of the agents' ports to its raylet. The raylet would
wait 15 s for that one and then abort, as happens on a busy machine, or if `nvidia-smi` is slow."""

from __future__ import annotations

import importlib
import os
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from grampus.tasks.engines.adapting import Patches, command_variables

_FLAG = "--dashboard-agent-listen-port="


def _start_process(
    start: Callable[..., Any], command: list[str], *args: Any, **options: Any
) -> Any:
    if command[0].endswith("/raylet"):
        command = [*command, *(each for each in sys.argv if each.startswith(_FLAG))]
    return start(command, *args, **options)


def _allow_nodes_on_loopback() -> None:
    """The switch that keeps Ray on loopback also makes `ray start` refuse a second node."""
    constants = importlib.import_module("ray._private.ray_constants")
    if not constants.ENABLE_RAY_CLUSTER:
        services = importlib.import_module("ray._private.services")
        loopback = services.get_node_ip_address()
        Patches().wrap(services, "get_node_ip_address", lambda *_, **__: loopback)
        vars(constants)["ENABLE_RAY_CLUSTER"] = True


if __name__ == "__main__":
    with suppress(ImportError, AttributeError):  # The function is private, and may move.
        services = importlib.import_module("ray._private.services")
        Patches().wrap(services, "start_ray_process", _start_process)
        if "--head" not in sys.argv:
            _allow_nodes_on_loopback()
    os.environ.update(command_variables("ray"))  # Submitted jobs and trials are drivers too.
    importlib.import_module("ray.scripts.scripts").main()
