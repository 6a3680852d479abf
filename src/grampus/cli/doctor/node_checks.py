"""Checks of `grampus doctor` on the configured servers or this user's node, and on its ports.

The node is queried over its HTTP API, like by any other client.
"""

from __future__ import annotations

import os
import socket
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec.structs import replace

from grampus.cli.doctor.finding import Finding
from grampus.config import Config
from grampus.errors import GrampusError, ServerUnreachable, Unauthorized
from grampus.sdk.answers import Worker

if TYPE_CHECKING:
    from grampus.sdk.client import Client

#: Timeout in seconds for an answer of the node.
TIMEOUT_S = 3.0


def check_node(config: Config) -> Finding:
    """Reports the address of the node, how it contains attempts, and its alarms."""
    from grampus.sdk.http.discovery import running_nodes

    url = ", ".join(checked_servers(config))
    if not url:
        found = f"you run none at {config.listen}"
        if elsewhere := ", ".join(n.url for n in running_nodes(config.state)):
            return Finding("node", "ok", f"{found}, but at {elsewhere}", "check it with --listen")
        return Finding("node", "ok", found)
    try:
        workers, alarms = _query(config)
    except ServerUnreachable as error:
        if own_node(config) not in checked_servers(config):
            advice = "check GRAMPUS_SERVER and the setting server"
            return Finding("node", "warn", f"{url} does not respond: {error}", advice)
        return Finding(
            "node", "warn", f"runs at {url}, but does not respond: {error}", "read its log"
        )
    except GrampusError as error:
        advice = "see grampus cluster status, and the log of the node"
        if isinstance(error, Unauthorized):
            advice = "check GRAMPUS_TOKEN and the setting token_file"
        return Finding("node", "warn", f"runs at {url}, but cannot be checked: {error}", advice)
    kinds = sorted({worker.containment for worker in workers if worker.containment})
    held = f"; containment of attempts: {', '.join(kinds)}" if kinds else ""
    has_workers = any(worker.connected for worker in workers)
    held += "" if has_workers else "; no worker is connected"
    if alarms:
        more = f", and {len(alarms) - 1} more" if len(alarms) > 1 else ""
        found = f"runs at {url}{held}; {alarms[0]}{more}"
        return Finding("node", "fail", found, "see grampus cluster status")
    if not has_workers:
        advice = "tasks wait until one is: see grampus worker start --help"
        return Finding("node", "warn", f"runs at {url}{held}", advice)
    return Finding("node", "ok", f"runs at {url}{held}")


def check_health(config: Config) -> list[Finding]:
    """Returns a finding for each health condition."""
    try:
        if not checked_servers(config):
            return []
        with open_client(config) as client:
            conditions = client.health()
    except (OSError, ValueError, GrampusError):  # The check `node` covers silent nodes.
        return []
    return [
        Finding("health", "fail" if each.severity == "error" else "warn", each.cause, each.remedy)
        for each in conditions
    ]


def check_roles(config: Config) -> Finding:
    """Warns if the code of authors can read the files of a server that has users."""
    if (url := own_node(config)) is None:
        return Finding("roles", "ok", "no node to check")
    with open_client(config, url) as client:
        try:
            listing = client.users.list()
        except GrampusError:  # The check `node` reports a node that doesn't answer.
            return Finding("roles", "ok", "not checked: the node doesn't list its users")
    if any("become an admin" in each for each in listing.warnings) and _has_own_worker():
        found = "a worker runs as the system user of the server, so any author can become an admin"
        advice = (
            "isolate all their work at the level full (see grampus cluster isolation), or start a"
            " worker as another system user and drain this one"
        )
        return Finding("roles", "warn", found, advice)
    if not (listing.items or listing.groups):
        return Finding("roles", "ok", "no users: whoever has the node's token may do everything")
    return Finding("roles", "ok", "authors' tasks can't reach the files of this server")


def _has_own_worker() -> bool:
    """Returns True if this system user runs a worker. The server knows only the machine."""
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            is_own = process.stat().st_uid == os.getuid()
            command = (process / "cmdline").read_bytes() if is_own else b""
            if b"grampus.worker.warden" in command:
                return True
    return False


def _query(config: Config) -> tuple[list[Worker], list[str]]:
    with open_client(config) as client:
        return client.workers(), client.alarms()


def checked_servers(config: Config) -> tuple[str, ...]:
    """Returns the URLs that other commands would use, unless --listen asks for a node here."""
    if config.server and not config.sources["listen"].startswith("option"):
        return config.server
    return (url,) if (url := own_node(config)) else ()


def open_client(config: Config, url: str = "") -> Client:
    from grampus.sdk.client import Client

    servers = (url,) if url else checked_servers(config)
    return Client(config=replace(config, server=servers), timeout=TIMEOUT_S)


def own_node(config: Config) -> str | None:
    """Returns the URL of the node that this user runs at the configured address, or None. If no
    address is configured, the only node at the default port is meant."""
    from grampus.sdk.http.discovery import canonical, running_nodes

    urls = [node.url for node in running_nodes(config.state)]
    for scheme in ("http", "https"):
        if (url := canonical(f"{scheme}://{config.listen}")) in urls:
            return url
    same_port = [url for url in urls if url.endswith(f":{config.listen.port}")]
    is_default = config.sources["listen"] == "default"
    return same_port[0] if is_default and len(same_port) == 1 else None


def check_ports(config: Config) -> Finding:
    if config.listen.port == 0:
        return Finding("ports", "ok", "port 0: the system chooses free ports")
    if own_node(config):
        return Finding("ports", "ok", f"{config.listen} is used by your node")
    host, gateway = config.listen.host, config.gateway_port
    ports = [config.listen.port, config.listen.node_port]
    for port in ports:
        if problem := _port_problem(host, port):
            return Finding("ports", "fail", problem, "choose another: grampus up --listen")
    if problem := _port_problem(host, gateway):
        advice = "services and notebooks need it: choose another with the setting `gateway`"
        return Finding("ports", "warn", problem, advice)
    if config.relay and (problem := _port_problem("", config.relay)):
        advice = "if no worker of yours has it, choose another with the setting `relay`"
        return Finding("ports", "warn", problem, advice)
    found = ", ".join(str(port) for port in (*ports, gateway, config.relay) if port)
    return Finding("ports", "ok", f"free: {found}")


def _port_problem(host: str, port: int) -> str:
    """Returns why a node cannot listen at this address, or ""."""
    with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as sock:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            sock.bind((host, port))
        except OSError as error:
            return f"port {port} cannot be used: {error.strerror}"
    return ""
