"""Dask, with mutual TLS. `distributed.Client()` finds it through Dask's variables."""

from __future__ import annotations

import importlib
import os
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress

from grampus.system.started_python import started_python
from grampus.tasks.engines.adapting import FOLDER_VARIABLE, adapt_calls
from grampus.tasks.engines.dask_calls import CLIENT_MARK_VARIABLE
from grampus.tasks.engines.member import Member, Program, require_package

READY = "grampus: the Dask workers have registered"
#: With less memory for each processor, there are fewer processes with more threads.
_LEAST_PROCESS_MEMORY = 500_000_000


def configure(member: Member) -> dict[str, str]:
    require_package("distributed", (2024, 1), "dask[distributed]")
    settings = {"COMM__REQUIRE_ENCRYPTION": "True", "COMM__TLS__CA_FILE": member.key_file}
    for role in ("SCHEDULER", "WORKER", "CLIENT"):
        settings[f"COMM__TLS__{role}__CERT"] = member.key_file
    # Dask always opens its HTTP ports. Without routes, they answer nothing but 404.
    settings["WORKER__HTTP__ROUTES"] = "[]"
    if not member.dashboard_port:
        settings["SCHEDULER__HTTP__ROUTES"] = "[]"
    level = "DASK_LOGGING__DISTRIBUTED"
    return {
        **{f"DASK_DISTRIBUTED__{name}": text for name, text in settings.items()},
        "DASK_SCHEDULER_ADDRESS": f"tls://{member.head}",
        "DASK_TEMPORARY_DIRECTORY": member.place.scratch,
        CLIENT_MARK_VARIABLE: f"{member.place.scratch}/client" if member.place.nodes > 1 else "",
        FOLDER_VARIABLE: os.path.realpath(member.cwd),
        level: os.environ.get(level, "warning"),
    }


def programs(member: Member) -> list[Program]:
    place = member.place
    processes = max(1, min(place.cpus, place.executor_memory // _LEAST_PROCESS_MEMORY))
    argv = [
        # The tracker of `multiprocessing` removes Dask's semaphores, and would warn about that.
        *(started_python(), "-W", "ignore:resource_tracker"),
        *("-P", "-m", "grampus.tasks.engines.dask_node"),
        f"--host={place.host}",
        f"--processes={processes}",
        f"--threads={place.cpus}",
        f"--memory={int(0.9 * place.executor_memory)}",
    ]
    if not place.rank:
        argv += [f"--scheduler-port={member.head_port}", f"--dashboard={member.dashboard_port}"]
    node = Program("Dask's node", argv, READY, is_logged=True, grace=2)
    # A worker waits 30 s for its scheduler, which has three minutes to start.
    return [node._replace(starts_early=True, restarts=5) if place.rank else node]


@contextmanager
def client(variables: Mapping[str, str]) -> Iterator[None]:
    """Dask reads its variables on import, which may be over, or may outlast this cluster."""
    for name in variables:
        del os.environ[name]
    config = importlib.import_module("dask.config")
    importlib.import_module("distributed")  # Its defaults have to outlast the block.
    os.environ.update(variables)
    settings = {}
    for name, text in variables.items():
        key = name.removeprefix("DASK_").lower().replace("__", ".").replace("_", "-")
        if name.startswith("DASK_"):
            settings[key] = config.interpret_value(text)
    with adapt_calls("dask") as stack:
        stack.enter_context(config.set(settings))
        stack.callback(_close_clients, variables["DASK_SCHEDULER_ADDRESS"])
        yield


def _close_clients(address: str) -> None:
    with suppress(ValueError):  # There is none left.
        last = None
        while (found := sys.modules["distributed"].default_client()) is not last:
            if found.scheduler and found.scheduler.address == address and not found.asynchronous:
                found.close()
            last = found
