"""Checks whether this machine can run tasks in container images."""

from __future__ import annotations

import asyncio
import os
import tempfile
from pathlib import Path

from grampus.cli.doctor.finding import Finding
from grampus.config import Config
from grampus.worker.staging.environments.environment_build import EnvironmentFailed
from grampus.worker.staging.environments.images.engine import find_engine, has_programs
from grampus.worker.staging.environments.images.support import find_bubblewrap, find_problem


def check_images(config: Config) -> Finding:
    path = os.environ.get("PATH")
    if not has_programs(path):
        return Finding("images", "ok", "none; they need bubblewrap, and podman or docker")
    try:
        if problem := asyncio.run(find_problem(os.environ)):
            raise EnvironmentFailed(problem)
        with tempfile.TemporaryDirectory() as folder:
            found = asyncio.run(find_bubblewrap(path, Path(folder)))
    except EnvironmentFailed as error:
        reason, _, advice = str(error).rpartition("; ")
        return Finding("images", "warn", reason, advice)
    if login := _temporary_login():
        advice = "log in with `podman login --authfile ~/.config/containers/auth.json`"
        return Finding("images", "warn", f"a reboot deletes podman's login in {login}", advice)
    how = "" if found.has_overlay else "; read-only, because bubblewrap has no overlays here"
    return Finding("images", "ok", f"{Path(find_engine(path) or '').name} and bubblewrap{how}")


def _temporary_login() -> str:
    """Returns the file of `podman login`, if it is in memory and there is no lasting one."""
    lasting = os.path.expanduser("~/.config/containers/auth.json")
    if os.environ.get("REGISTRY_AUTH_FILE") or os.path.exists(lasting):
        return ""
    runtime = os.environ.get("XDG_RUNTIME_DIR") or f"/run/user/{os.geteuid()}"
    paths = f"{runtime}/containers/auth.json", f"/run/containers/{os.geteuid()}/auth.json"
    return next(filter(os.path.exists, paths), "")
