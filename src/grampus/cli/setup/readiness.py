"""Asks the process of a unit whether it is up and has joined."""

from __future__ import annotations

import ssl
from contextlib import suppress

import httpx
import msgspec
import psutil

from grampus.cli.setup.machine import Machine
from grampus.cli.setup.unit import Service
from grampus.sdk.http.discovery import NodeFile
from grampus.system.user_folders import state_folder_from_env

_TIMEOUT_S = 10


def not_ready_reason(machine: Machine, service: Service, pid: int) -> str:
    """Returns "" if the node is ready."""
    if service.role == "worker":
        is_ready = (machine.runtime / service.unit / "ready").exists()
        return "" if is_ready else "it isn't connected to a server, or can't start tasks"
    node = find_node(service, pid)
    if node is None:
        return "its API isn't open yet"
    # A cluster's first servers have no worker yet.
    url = f"{node.url}/readyz?for={'keys' if service.role == 'server' else 'work'}"
    try:
        tls = ssl.create_default_context(cafile=node.ca or None)
        response = httpx.get(url, verify=tls, trust_env=False, timeout=_TIMEOUT_S)
        return "" if response.is_success else str(response.json().get("detail") or response)
    except (httpx.HTTPError, OSError, ValueError) as error:
        return f"{node.url} doesn't respond: {error}"


def find_node(service: Service, pid: int) -> NodeFile | None:
    """Returns the address and token that this process has published, so that another node on the
    same port isn't mistaken for it."""
    folders = [service.data / "state"]
    with suppress(psutil.Error, ValueError):
        folders.append(state_folder_from_env(psutil.Process(pid).environ()))
    for folder in folders:
        for file in folder.glob("nodes/*.json"):
            with suppress(OSError, msgspec.DecodeError):
                node = msgspec.json.decode(file.read_bytes(), type=NodeFile)
                if node.pid == pid:
                    return node
    return None
