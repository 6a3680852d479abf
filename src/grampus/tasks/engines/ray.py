"""Ray, with a token. `ray.init()` finds it through RAY_ADDRESS."""

from __future__ import annotations

import os
import socket
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import cache
from importlib.util import find_spec
from pathlib import PurePath

from grampus.system.portable import IS_LINUX
from grampus.system.started_python import started_python
from grampus.tasks.engines.adapting import FOLDER_VARIABLE, adapt_calls
from grampus.tasks.engines.member import LOOPBACK, Member, Program, free_port, require_package
from grampus.tasks.engines.ray_calls import JOBS_VARIABLE, LOSS_VARIABLE, RESULTS_VARIABLE

#: The object store's part of the executors' memory, as in Ray's own default.
_STORE_SHARE = 0.3
_MAX_BATCH_BYTES = 1 << 30
#: The executors' output reaches the log through the driver. Ray waits as long when a script ends.
_LAST_OUTPUT_S = 0.5
_AGENT_PORTS = (
    "dashboard-agent-listen",
    "dashboard-agent-grpc",
    "metrics-export",
    "runtime-env-agent",
)


def configure(member: Member) -> dict[str, str]:
    require_package("ray", (2, 61), "ray[default]")
    batch = min(member.place.executor_memory // member.place.cpus // 16, _MAX_BATCH_BYTES)
    defaults = {
        "RAY_USAGE_STATS_ENABLED": "0",
        # Otherwise a call to a helper that was cut off hangs for minutes.
        "RAY_grpc_client_keepalive_time_ms": "20000",
        "RAY_grpc_client_keepalive_timeout_ms": "40000",
        # Otherwise Ray places actors on a dead helper for 15 s, and `read_parquet` fails with them.
        # A helper that is only slow or silent still has five times 10 s to answer.
        "RAY_health_check_period_ms": "200",
        # Fails calls that fit no node, but only with RAY_enable_autoscaler_v2. That one is off,
        # because it also asks for other nodes whenever calls wait for their turn.
        "RAY_enable_infeasible_task_early_exit": "true",
        # By default, each step of a shuffle asks for 2 GiB, and waits forever on smaller nodes.
        "RAY_DATA_SHUFFLE_INPUT_BATCH_BYTES": str(batch),
        # Under `uv run`, executors would work in temporary copies of the task's folder.
        "RAY_ENABLE_UV_RUN_RUNTIME_ENV": "0",
        # No Prometheus has the token, and two clusters can't share the default ports.
        "AUTOSCALER_METRIC_PORT": "0",
        "DASHBOARD_METRIC_PORT": "0",
        "RAY_enable_metrics_collection": "0",
    }
    if member.place.host == LOOPBACK:  # Otherwise Ray replaces it with the machine's address.
        defaults["RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER"] = "0"
    folder = os.path.realpath(member.cwd)
    return {
        **{name: os.environ.get(name, text) for name, text in defaults.items()},
        "RAY_ADDRESS": member.head,
        "RAY_AUTH_MODE": "token",
        "RAY_AUTH_TOKEN": member.secret,
        "RAY_TMPDIR": _short_scratch(member),
        FOLDER_VARIABLE: folder,
        LOSS_VARIABLE: str(member.loss_file),
        JOBS_VARIABLE: f"http://{LOOPBACK}:{_api_port()}" if member.dashboard_port else "",
        RESULTS_VARIABLE: f"{folder}/ray_results" if _saves_in_folder(member) else "",
    }


def _saves_in_folder(member: Member) -> bool:
    """Otherwise Tune and Train keep Ray's default, `~/ray_results`."""
    is_listed = any(PurePath(each).parts[:1] == ("ray_results",) for each in member.files)
    return is_listed or member.place.nodes > 1


@cache
def _api_port() -> int:
    """Returns the port of Ray's own dashboard, behind `ray_page.py`."""
    return free_port(LOOPBACK)


def _short_scratch(member: Member) -> str:
    """A socket's path has at most 107 bytes. The supervisor runs in the scratch folder."""
    return f"/proc/{os.getpid()}/cwd" if IS_LINUX else member.place.scratch


def programs(member: Member) -> list[Program]:
    place = member.place
    store = int(_STORE_SHARE * place.executor_memory)
    argv = [
        *(started_python(), "-P", "-m", "grampus.tasks.engines.ray_node", "start", "--block"),
        f"--node-ip-address={place.host}",
        f"--num-cpus={place.cpus}",
        f"--num-gpus={place.gpus}",
        f"--memory={place.executor_memory - store}",
        f"--object-store-memory={store}",
        f"--temp-dir={_short_scratch(member)}/ray",
        f"--object-spilling-directory={place.scratch}/spilled",
        # The defaults are fixed numbers, which two clusters on one machine can't share.
        *("--min-worker-port=0", "--max-worker-port=0"),
        # A node gives its agents only 15 s to report ports that they choose themselves.
        *(f"--{name}-port={_reserve_port(place.host)}" for name in _AGENT_PORTS),
    ]
    if place.rank:
        return [_node(*argv, f"--address={member.head}")]
    argv += ["--head", f"--port={member.head_port}"]
    if find_spec("grpc"):  # Then Ray insists on a server for its remote clients.
        argv.append(f"--ray-client-server-port={free_port(place.host)}")
    if not member.dashboard_port:
        return [_node(*argv, "--include-dashboard=false")]
    port = _api_port()
    page = ["grampus.tasks.engines.ray_page", str(member.dashboard_port), str(port)]
    return [
        _node(*argv, f"--dashboard-host={LOOPBACK}", f"--dashboard-port={port}"),
        Program("Ray's dashboard", [started_python(), "-P", "-m", *page], ready="listening"),
    ]


def _reserve_port(host: str) -> int:
    """While the supervisor runs, Linux gives it only to a server that asks for its number."""
    if not IS_LINUX:
        return 0
    holder = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
    holder.bind(("", 0))
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    port: int = holder.getsockname()[1]
    holder.detach()
    return port


def _node(*argv: str) -> Program:
    """On a busy machine, a node gives up waiting for its own processes."""
    return Program("Ray's node", list(argv), ready="Ray runtime started", restarts=2)


@contextmanager
def client(variables: Mapping[str, str]) -> Iterator[None]:
    try:
        with adapt_calls("ray"):
            yield
    finally:
        if ray := sys.modules.get("ray"):
            if ray.is_initialized():
                time.sleep(_LAST_OUTPUT_S)
            ray.shutdown()
