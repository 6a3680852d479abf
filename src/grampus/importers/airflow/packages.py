"""Turns the packages of an installation into requirements that workers can install."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from functools import cache
from pathlib import PurePosixPath

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from grampus.domain.airflow.versions import successor_of
from grampus.errors import UsageError
from grampus.importers.airflow.capture import Capture, Package
from grampus.importers.airflow.plan import Plan
from grampus.importers.airflow.upgrade import upgraded
from grampus.sdk.checkout.file_rule import is_environment, listed
from grampus.sdk.deploying.airflow.repository import Repository

#: The team's requirements.txt still builds their image, so it stays as it is.
REQUIREMENTS = "airflow-requirements.txt"
_OF_PLATFORM = re.compile(r"astronomer-(?!cosmos$|providers$).*|composer-.*|mwaa.*")
_VENDOR_BUILD = re.compile(r"\+(astro|composer).*")
#: Airflow's image has these. They have no wheels, and need a compiler and system libraries. Each
#: has the words that show that a project uses it.
_COMPILED = {
    "mysqlclient": ("MySQLdb", "mysql"), "python-ldap": ("ldap",), "sasl": ("hive",),
    "gssapi": (), "krb5": (), "kerberos": (), "pykerberos": ("kerberos",), "plyvel": ("leveldb",),
}  # fmt: skip
_INDEX = re.compile(r"(?m)^(--(?:extra-)?index-url|-i)[ =]+(https?://(?:[^/\s]*@)?([\w.-]+)\S*)")
_LAUNCHER = """#!/bin/sh
# Stands in for the virtual environment in Airflow's image.
here=$(dirname "$0")
PATH=$(echo "$PATH" | tr : '\\n' | grep -vxF "$here" | paste -sd: -)
exec uv run --quiet --isolated --no-project --python {python} \\
    --with-requirements "$here/../requirements.txt" {program} "$@"
"""


def add_packages(plan: Plan, capture: Capture, repository: Repository, python: str) -> None:
    packages = [each for each in capture.packages if each.name != "grampus"]
    used = repository.python_words | {str(x.get("conn_type")) for x in capture.connections.values()}
    used |= {word for value in capture.env.values() for word in re.findall(r"\w+", value)}
    left_out = {each.name for each in packages if _OF_PLATFORM.fullmatch(each.name)}
    left_out |= _unused_compiled(packages, used)
    if left_out:
        text = "left out these packages, which only your vendor has, or which need a compiler"
        plan.notes.append(f"{text} and seem unused: {', '.join(sorted(left_out))}")
    packages = [each for each in packages if each.name not in left_out]
    if compiled := [each.name for each in packages if each.name in (*_COMPILED, "psycopg2")]:
        plan.notes.append(f"workers need a compiler and system libraries for {listed(compiled)}")
    lines = [
        *_indexes(plan, capture, repository),
        *(_requirement(plan, each, capture, repository) for each in packages),
    ]
    if successor := successor_of(capture.airflow):
        by_name = {each.name: each for each in packages}
        parts = [name for name in by_name if name.startswith("apache-airflow")]
        of_airflow = {name for part in parts for name in _needed_by(part, by_name)}
        lines = upgraded(plan, lines, of_airflow, successor, python)
    for name, installed in capture.environments.items():
        if f"{name}/bin" in repository.code or name in repository.python_words - {"venv", "env"}:
            _add_environment(plan, name, installed, repository, python)
            lines += [] if any(each.name == "uv" for each in packages) else ["uv"]
    plan.files[REQUIREMENTS] = "".join(f"{line}\n" for line in dict.fromkeys(lines)).encode()


def _indexes(plan: Plan, capture: Capture, repository: Repository) -> Iterator[str]:
    private = set(capture.indexes)
    for option, url, host in _INDEX.findall(repository.text(r"^requirements\.txt$")):
        if re.search(r"[@$?]|\w{16}", url):
            private.add(host)
        else:
            yield f"{option} {url}"
    if private:
        plan.warnings.append(
            f"Airflow installs from {listed(sorted(private))}. Before you deploy, add that index to"
            " the pip.conf or uv.toml of your workers, or they look for your packages on PyPI"
        )


def _requirement(plan: Plan, package: Package, capture: Capture, repository: Repository) -> str:
    """Never pins a local package by name, because a stranger may have that name on PyPI."""
    is_airflow = re.fullmatch(r"apache-airflow(-core|-task-sdk)?", package.name)
    if is_airflow or not (package.folder or package.url):
        return f"{package.name}=={_VENDOR_BUILD.sub('', package.version)}"
    folder = repository.locate(package.folder, capture.folders.get(package.folder, ()))
    folder = "." if package.folder == capture.home else folder
    builds = ("pyproject.toml", "setup.py")
    if folder and any((repository.root / folder / name).is_file() for name in builds):
        return "." if folder == "." else f"./{folder}"
    if package.wheel:
        name = f"airflow-wheels/{PurePosixPath(package.wheel_name).name}"
        plan.files[name] = package.wheel
        return f"./{name}"
    if package.url and "file:" not in package.url:
        return f"{package.name} @ {package.url}"
    plan.warnings.append(
        f"{package.name} was installed from {package.folder or package.url}, which isn't here. If"
        f" your DAGs need it, copy it into the project, and add its path to {REQUIREMENTS}"
    )
    return f"# {package.name} is missing"


def _unused_compiled(packages: Sequence[Package], used: Collection[str]) -> set[str]:
    """Returns those of `_COMPILED` that nothing uses, with the packages that require them."""
    by_name = {each.name: each for each in packages}
    compiled = by_name.keys() & _COMPILED
    needs = {name: _needed_by(name, by_name) for name in by_name if compiled}
    needed: set[str] = set()
    for name, others in needs.items():
        signs = (name.replace("-", "_"), name.rpartition("-")[2], *_COMPILED.get(name, ()))
        if any(sign in used for sign in signs):
            needed |= others
    return {name for name, others in needs.items() if others & (compiled - needed)}


def _needed_by(name: str, installed: dict[str, Package]) -> set[str]:
    """Returns a package and everything that gets installed with it."""
    todo, seen = [(name, "")], set()
    while todo:
        if (entry := todo.pop()) not in seen and entry[0] in installed:
            seen.add(entry)
            todo += _direct_needs(installed[entry[0]].requires, entry[1])
    return {name for name, _ in seen}


@cache
def _direct_needs(requires: tuple[str, ...], extra: str) -> list[tuple[str, str]]:
    found: list[tuple[str, str]] = []
    markers = {"extra": extra, "sys_platform": "linux", "platform_system": "Linux"}
    for line in requires:
        with suppress(ValueError):
            each = Requirement(line)
            if each.marker is None or each.marker.evaluate(markers):
                found += [(canonicalize_name(each.name), name) for name in ("", *each.extras)]
    return found


def _add_environment(
    plan: Plan, name: str, packages: Sequence[Package], repository: Repository, python: str
) -> None:
    """Writes scripts that let uv create the environment when a DAG calls one of its programs."""
    if is_environment(repository.root / name):
        raise UsageError(
            f"your DAGs use the virtual environment {name}, which can't be deployed: run this"
            " command in a checkout without it, so that it can write a replacement"
        )
    pins = {
        each.name: f"{each.name} @ {each.url or 'file://' + each.folder}"
        if each.url or each.folder
        else f"{each.name}=={each.version}"
        for each in packages
    }
    plan.files[f"{name}/requirements.txt"] = "".join(f"{x}\n" for x in pins.values()).encode()
    plan.files[f"{name}/bin/activate"] = f'export PATH="$AIRFLOW_HOME/{name}/bin:$PATH"\n'.encode()
    programs = {x for each in packages for x in each.programs if x in repository.words}
    for program in sorted(programs - {"uv"} | {"python"}):
        text = _LAUNCHER.format(python=python, program=program)
        plan.files[f"{name}/bin/{program}"] = text.encode()
