"""Checks what this machine offers to tasks with an `engine`."""

from __future__ import annotations

import os
from importlib.util import find_spec

from grampus.cli.doctor.finding import Finding
from grampus.config import Config
from grampus.tasks.engines.folder import NO_SFTP_SERVER, find_sftp_server, why_no_sshfs
from grampus.tasks.failure import TaskFailure
from grampus.tasks.spark_server.launch import MIN_JAVA, find_java

_PACKAGES = {"Dask": "distributed", "Ray": "ray", "Spark": "pyspark"}


def check_engines(config: Config) -> Finding:
    """It never warns, because most machines run no engine."""
    notes = []
    if missing := [name for name, package in _PACKAGES.items() if find_spec(package) is None]:
        notes.append(f"{', '.join(missing)} only through `requires`")
    try:
        find_java(os.environ)
    except TaskFailure:
        notes.append(f"Spark needs Java {MIN_JAVA} or 21")
    if obstacles := list(
        filter(None, (why_no_sshfs(), "" if find_sftp_server() else NO_SFTP_SERVER))
    ):
        notes.append(f"nodes can't share a task's folder, because {', and '.join(obstacles)}")
    else:
        notes.append("sshfs is ready")
    return Finding("engines", "ok", "; ".join(notes))
