"""Ray, with a token. `ray.init()` finds it through RAY_ADDRESS."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from importlib.util import find_spec

from grampus.system.portable import IS_LINUX
from grampus.tasks.engines.member import LOOPBACK, Member, Program, free_port, require_package

#: The object store's part of the executors' memory, as in Ray's own default.
_STORE_SHARE = 0.3


def configure(member: Member) -> dict[str, str]:
    require_package("ray", (2, 61), "ray[default]")
    defaults = {
        "RAY_USAGE_STATS_ENABLED": "0",
        # Otherwise a call to a helper that was cut off hangs for minutes.
        "RAY_grpc_client_keepalive_time_ms": "20000",
        "RAY_grpc_client_keepalive_timeout_ms": "40000",
        # No Prometheus has the token, and two clusters can't share the default ports.
        "AUTOSCALER_METRIC_PORT": "0",
        "DASHBOARD_METRIC_PORT": "0",
        "RAY_enable_metrics_collection": "0",
    }
    if member.place.host == LOOPBACK:  # Otherwise Ray replaces it with the machine's address.
        defaults["RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER"] = "0"
    return {
        **{name: os.environ.get(name, text) for name, text in defaults.items()},
        "RAY_ADDRESS": member.head,
        "RAY_AUTH_MODE": "token",
        "RAY_AUTH_TOKEN": member.secret,
        "RAY_TMPDIR": _short_scratch(member),
    }


def _short_scratch(member: Member) -> str:
    """A socket's path has at most 107 bytes. The supervisor runs in the scratch folder."""
    return f"/proc/{os.getpid()}/cwd" if IS_LINUX else member.place.scratch


def programs(member: Member) -> list[Program]:
    place = member.place
    store = int(_STORE_SHARE * place.executor_memory)
    argv = [
        *(sys.executable, "-P", "-m", "ray.scripts.scripts", "start", "--block"),
        f"--node-ip-address={place.host}",
        f"--num-cpus={place.cpus}",
        f"--num-gpus={place.gpus}",
        f"--memory={place.executor_memory - store}",
        f"--object-store-memory={store}",
        f"--temp-dir={_short_scratch(member)}/ray",
        f"--object-spilling-directory={place.scratch}/spilled",
        # The defaults are fixed numbers, which two clusters on one machine can't share.
        *("--min-worker-port=0", "--max-worker-port=0", "--dashboard-agent-listen-port=0"),
    ]
    if place.rank:
        return [_node(*argv, f"--address={member.head}")]
    argv += ["--head", f"--port={member.head_port}"]
    if find_spec("grpc"):  # Then Ray insists on a server for its remote clients.
        argv.append(f"--ray-client-server-port={free_port(place.host)}")
    if not member.dashboard_port:
        return [_node(*argv, "--include-dashboard=false")]
    port = free_port(LOOPBACK)
    page = ["grampus.tasks.engines.ray_page", str(member.dashboard_port), str(port)]
    return [
        _node(*argv, f"--dashboard-host={LOOPBACK}", f"--dashboard-port={port}"),
        Program("Ray's dashboard", [sys.executable, "-P", "-m", *page], ready="listening"),
    ]


def _node(*argv: str) -> Program:
    """On a busy machine, a node gives up waiting for its own agents."""
    return Program("Ray's node", list(argv), ready="Ray runtime started", restarts=2)


@contextmanager
def client(variables: Mapping[str, str]) -> Iterator[None]:
    try:
        yield
    finally:
        if ray := sys.modules.get("ray"):
            ray.shutdown()
