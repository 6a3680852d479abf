"""Plans the project for a capture. Nothing is written or stored here."""

from __future__ import annotations

import os
import posixpath
import re
from collections.abc import Iterator
from itertools import chain
from pathlib import Path, PurePosixPath
from typing import Any

from grampus.domain.airflow.homes import IMAGE_PATHS
from grampus.domain.airflow.versions import successor_of, why_unsupported
from grampus.errors import UsageError
from grampus.importers.airflow.capture import Capture, with_line
from grampus.importers.airflow.environment import task_environment
from grampus.importers.airflow.existing_file import merged_file
from grampus.importers.airflow.packages import REQUIREMENTS, add_packages
from grampus.importers.airflow.plan import Plan
from grampus.importers.airflow_exports import add_item, add_pool
from grampus.importers.yaml_text import format_fields
from grampus.sdk.checkout.file_rule import FileRule, listed
from grampus.sdk.deploying.airflow.container_files import find_settings
from grampus.sdk.deploying.airflow.file import read_airflow_file
from grampus.sdk.deploying.airflow.other_settings import DATE_DEFAULTS, unapplied
from grampus.sdk.deploying.airflow.repository import Repository
from grampus.sdk.loading.dag_files import AIRFLOW_FILE, head_of

_OLDEST_PYTHON = (3, 11)
#: In a URL, or in a connection that is written as JSON.
_HOST = re.compile(r'(?:://(?:[^/\s"]*@)?|"host":\s*")([\w.-]+)')


def plan_project(capture: Capture, root: Path) -> Plan:
    """`root` is the absolute path of the team's repository. Raises GrampusError."""
    plan, repository = Plan(), Repository(root)
    existing = read_airflow_file(root) if (root / AIRFLOW_FILE).exists() else None
    for name, entry in capture.pools.items():
        add_pool(plan, name, {"slots": entry.get("slots")})
    for name, value in capture.variables.items():
        add_item(plan, "variable", name, value)
    for name, entry in capture.connections.items():
        add_item(plan, "connection", name, entry)
    fields: dict[str, Any] = {"airflow": int(capture.airflow[0])}
    if not (existing and existing.interpreter):
        python = "{}.{}".format(*max(capture.python, _OLDEST_PYTHON))
        fields |= {"python": python, "requires": [REQUIREMENTS]}
        add_packages(plan, capture, repository, python)
    fields |= _folders(plan, capture, repository, existing.dags if existing else None)
    fields["config"] = False
    counting = {name for name, entry in capture.pools.items() if entry.get("include_deferred")}
    if counting := counting - {"default_pool"}:
        fields["include_deferred"] = sorted(counting)
    if capture.queues:
        fields["groups"] = dict.fromkeys(capture.queues, "default")
        plan.notes.append(
            f"`groups` sends these queues to your default workers: {', '.join(capture.queues)}"
        )
    if "email" in repository.python_words and not _may_send_emails(capture):
        fields["accept"] = ["no_email"]
        plan.notes.append("your Airflow has no mail server, so tasks send no emails here either")
    fields["env"] = env = task_environment(plan, capture, repository.words)
    if any(each.name == "astronomer-cosmos" for each in capture.packages):
        # Its cache stays behind, so the first import of each file runs dbt.
        env.setdefault("AIRFLOW__CORE__DAGBAG_IMPORT_TIMEOUT", "300")
    is_named = any(capture.home in text for text in (repository.code, *env.values()))
    if is_named and capture.home not in IMAGE_PATHS:
        env["AIRFLOW_HOME"] = capture.home  # Tasks then find the project at this path too.
    plan.warnings += _differences(capture, repository, env)
    plan.warnings += repository.warn_of_ignored(fields["dags"], FileRule(root))
    for name, data in plan.files.items():
        if (root / name).exists() and (root / name).read_bytes() != data:
            plan.conflicts.append(f"{name} has other content")
    # Many repositories ignore virtual environments and wheels.
    for top in sorted({name.partition("/")[0] for name in plan.files if "/" in name}):
        ignore = plan.files.get(".grampusignore") or head_of(root / ".grampusignore")
        plan.files[".grampusignore"] = with_line(with_line(ignore, f"!/{top}/"), f"!/{top}/**")
    text = merged_file(plan, root, existing, fields) if existing else format_fields(fields)
    # It comes last, so that an interrupted import leaves no project.
    plan.files[AIRFLOW_FILE] = text.encode()
    if not os.access(root, os.W_OK):
        raise UsageError(f"you can't write in {root}")
    return plan


def _folders(
    plan: Plan, capture: Capture, repository: Repository, chosen: str | None
) -> dict[str, Any]:
    def locate(path: str) -> str | None:
        names = capture.folders.get(path, [])
        found = repository.locate(path, names) or ("." if path == capture.home else None)
        if found is None and (names := [name for name in names if name != "__init__.py"]):
            plan.warnings.append(
                f"Airflow imports from {path}, but this project lacks {listed(names)}. If your"
                " DAGs need that code, copy the folder here, and import again"
            )
        return found

    theirs, names = _dag_files(capture)
    if not (dags := chosen or repository.locate(theirs, names)):
        raise UsageError(
            f"{repository.root} doesn't have the files of Airflow's {theirs}: run this command in"
            " the repository of your DAGs, or name it with --to"
        )
    if missing := [name for name in names if not (repository.root / dags / name).exists()]:
        plan.warnings.append(f"Airflow has files that {dags}/ lacks: {listed(missing)}")
    fields: dict[str, Any] = {"dags": dags}
    if plugins := locate(capture.plugins_folder):
        fields["plugins"] = plugins
    elif any(file.parts[0] == "plugins" and file.suffix == ".py" for file in repository.files):
        fields["plugins"] = False
    paths = [locate(path) for path in capture.python_path if not path.endswith("-packages")]
    if (config := locate(f"{capture.home}/config")) != "config":
        paths.append(config)
    return fields | ({"paths": list(dict.fromkeys(filter(None, paths)))} if any(paths) else {})


def _may_send_emails(capture: Capture) -> bool:
    names = [*capture.connections, *capture.env, *chain(*capture.settings.values())]
    signs = r"(?im)smtp_(host|port|default)|email_(backend|conn_id)|^(secrets_)?backend$"
    return capture.has_mail_server or re.search(signs, "\n".join(names)) is not None


def _dag_files(capture: Capture) -> tuple[str, list[str]]:
    """Returns the folder of the DAGs, and its files."""
    folder, names = capture.dags_folder, capture.folders.get(capture.dags_folder, [])
    files = sorted({dag.file for dag in capture.dags.values() if dag.file.startswith("/")})
    if names or not files:
        return folder, names
    # Airflow 3 can read DAGs from bundles, and its scheduler may not have their files.
    folder = posixpath.commonpath([posixpath.dirname(file) for file in files])
    return folder, [posixpath.relpath(file, folder) for file in files]


def _differences(capture: Capture, repository: Repository, env: dict[str, str]) -> Iterator[str]:
    """Yields what the project can't take over from the installation."""
    version = successor_of(capture.airflow) or capture.airflow
    if text := why_unsupported(version, int(version[0]), False):
        yield text
    if capture.python < _OLDEST_PYTHON:
        yield "Airflow runs on Python {}.{}, but tasks will use 3.11".format(*capture.python)
    if not capture.saw_scheduler:
        yield (
            "no scheduler was running where you took the capture, so it has the settings of that"
            f" shell. Check that `env` in {AIRFLOW_FILE} matches your scheduler's"
        )
        for each in unapplied(find_settings(FileRule(repository.root)), env, ()):
            if each.variable in DATE_DEFAULTS:
                yield f"{each.file}:{each.line} has another {each.variable} than the capture"
    home = PurePosixPath(capture.home)
    paths = {name: PurePosixPath(value) for name, value in env.items() if value.startswith("/")}
    if lost := [
        name
        for name, path in paths.items()
        if not (path.is_relative_to(home) and (repository.root / path.relative_to(home)).exists())
    ]:
        yield f"these variables name paths that this project doesn't have: {', '.join(lost)}"
    services = re.findall(r"(?m)^ {2,4}([\w.-]+):\s*$", repository.text(r"compose.*\.ya?ml$"))
    if inner := _users_of({*services, "host.docker.internal"}, capture, env):
        yield f"these use a host that only exists in Docker's network: {', '.join(inner)}"
    if paused := sorted(id for id, dag in capture.dags.items() if dag.is_paused):
        yield (
            f"these DAGs are paused in Airflow: {', '.join(paused)}. Every schedule begins paused"
            " here. To hold back triggered runs too, use `grampus workflow pause` after you deploy"
        )


def _users_of(hosts: set[str], capture: Capture, env: dict[str, str]) -> list[str]:
    """Returns the connections, variables and environment variables that name one of the hosts."""
    # `env` only has templates for the values that have become secrets.
    values = [*capture.variables.items(), *((x, capture.env.get(x, env[x])) for x in env)]
    texts = [
        (name, f"://{each.get('host')} {each.get('extra')}")
        for name, each in capture.connections.items()
    ]
    texts += [(name, f"://{text}" if "HOST" in name.upper() else text) for name, text in values]
    return [name for name, text in texts if hosts.intersection(_HOST.findall(text))]
