"""Reads airflow.yaml, and works out the variables of the DAGs' tasks."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Literal

import msgspec
from msgspec import Struct

from grampus.domain.airflow.facts import IMPORTS_VARIABLE
from grampus.domain.airflow.tables import DIFFERENCES
from grampus.domain.definition.origin import SOURCE_FORMAT, SOURCE_NAME
from grampus.domain.scalars.suggestions import did_you_mean
from grampus.domain.validation.locations import with_location
from grampus.errors import InvalidInput, Problem
from grampus.sdk.checkout.mistyped_patterns import mistyped_patterns
from grampus.sdk.loading.dag_files import AIRFLOW_FILE, head_of
from grampus.sdk.loading.yaml.nodes import read_documents
from grampus.system.text_files import decode_text, display_path

_EXAMPLES = {
    "airflow": "2 or 3, the version that the files were written for",
    "project": f"a name of {SOURCE_FORMAT}",
    "dags": "a folder, such as dags",
    "plugins": "a folder, or false",
    "config": "the path of your airflow.cfg, or false",
    "paths": "a list of folders, such as [src]",
    "requires": "a file or a list of packages, such as requirements.txt",
    "constraints": "a file or a URL, such as constraints.txt",
    "python": 'a version such as "3.12", or the path of a Python on the workers',
    "home": "shared or private",
    "prefix": "text, such as etl_",
    "exclude": "a list of patterns, such as [data/]",
    "env": "variables, such as {STAGE: prod}",
    "groups": "a group of workers for each queue, such as {heavy: default}",
    "schedules": 'a cron line or null for each DAG, such as {my_dag: "0 6 * * *"}',
    "include_deferred": "a list of pools, such as [warehouse]",
    "accept": "a list of differences, such as [late_start, {no_effect: [my_dag]}]",
}
_LISTS = ("paths", "requires", "constraints", "exclude", "accept", "include_deferred")
_SETTINGS = {
    "AIRFLOW__CORE__LOAD_EXAMPLES": "False",
    "AIRFLOW__CORE__DAGBAG_IMPORT_ERROR_TRACEBACK_DEPTH": "100",
    # Grampus cuts rendered inputs itself, after it has masked their secrets.
    "AIRFLOW__CORE__MAX_TEMPLATED_FIELD_LENGTH": "1000000",
    "AIRFLOW__LOGGING__COLORED_CONSOLE_LOG": "False",
    "AIRFLOW__LOGGING__LOG_FORMAT": "%(levelname)s - %(message)s",
}
_SETTINGS_OF_2 = {
    "AIRFLOW__CORE__DAG_IGNORE_FILE_SYNTAX": "regexp",
    "AIRFLOW__SCHEDULER__CATCHUP_BY_DEFAULT": "True",
    "AIRFLOW__SCHEDULER__CREATE_CRON_DATA_INTERVALS": "True",
    "AIRFLOW__SCHEDULER__CREATE_DELTA_DATA_INTERVALS": "True",
}
FOLDER_VARIABLES = ("AIRFLOW__CORE__DAGS_FOLDER", "AIRFLOW__CORE__PLUGINS_FOLDER")
_IMPORT = re.compile(rb"^(?:from|import) (airflow\.[\w.]+)", re.MULTILINE)
_MAX_IMPORTS = 60


class AirflowFile(Struct, frozen=True):
    airflow: Literal[2, 3]
    project: str = ""
    #: For `dags`, `plugins` and `config`, None leaves the choice to airflow.cfg and the defaults.
    dags: str | None = None
    paths: tuple[str, ...] = ()
    requires: tuple[str, ...] | None = None
    python: str | None = None
    prefix: str = ""
    exclude: tuple[str, ...] = ()
    env: dict[str, str] = {}
    groups: dict[str, str] = {}
    accept: tuple[str | dict[str, list[str]], ...] = ()
    constraints: tuple[str, ...] | None = None
    plugins: str | bool | None = None
    config: str | bool | None = None
    schedules: dict[str, str | None] = {}
    home: Literal["shared", "private"] | None = None
    include_deferred: tuple[str, ...] = ()

    @property
    def python_version(self) -> str:
        return self.python if self.python and re.fullmatch(r"[\d.]+", self.python) else ""

    @property
    def interpreter(self) -> str | None:
        """The Python on the workers that already has the packages."""
        return None if self.python_version else self.python

    @property
    def accepted(self) -> dict[str, list[str] | None]:
        """The ids of the DAGs for which each difference is accepted, or None for all."""
        listed: dict[str, list[str]] = {}
        for entry in self.accept:
            for name, dags in entry.items() if isinstance(entry, dict) else ():
                listed.setdefault(name, []).extend(dags)
        return {**listed, **{entry: None for entry in self.accept if isinstance(entry, str)}}


def read_airflow_file(root: Path) -> AirflowFile:
    """Raises InvalidInput with all problems."""
    at = display_path(str(root / AIRFLOW_FILE))
    documents, problems = read_documents(decode_text(head_of(root / AIRFLOW_FILE), at), at)
    if problems := [*problems, *(each for document in documents for each in document.problems)]:
        raise InvalidInput(problems)
    if len(documents) != 1 or not isinstance(given := documents[0].value, dict):
        raise InvalidInput([Problem("has to be one document, such as `airflow: 3`", at)])
    fields: dict[str, Any] = {}
    types = {each.name: each.type for each in msgspec.structs.fields(AirflowFile)}
    for name, value in given.items():
        if name not in types:
            text = f"unknown field{did_you_mean(name, types)}"
            problems.append(Problem(text, field=name, allowed=", ".join(types)))
        elif value is not None:
            if name == "env" and isinstance(value, dict):
                value = {k: documents[0].written.get(f"env.{k}", v) for k, v in value.items()}
            if name == "airflow" and value in ("2", "3"):
                value = int(value)
            if name == "python":
                value = documents[0].written.get(name, value)
            is_single = name in _LISTS and not isinstance(value, list)
            try:
                fields[name] = msgspec.convert([value] if is_single else value, types[name])
            except msgspec.ValidationError:
                problems.append(Problem(f"has to be {_EXAMPLES[name]}", field=name))
    if problems := problems or list(_check(AirflowFile(**fields), root)):
        raise InvalidInput([with_location(each, documents[0].places) for each in problems])
    return AirflowFile(**fields)


def _check(file: AirflowFile, root: Path) -> Iterator[Problem]:
    paths = [("dags", file.dags), ("plugins", file.plugins), ("config", file.config)]
    for field, name in (*paths, *(("paths", each) for each in file.paths)):
        if not isinstance(name, str):
            continue
        if name.startswith("/") or ".." in name.split("/"):
            text = f"must be below {AIRFLOW_FILE}: move that file up, and use a relative path"
            yield Problem(text, field=field, found=repr(name))
        elif field == "config" and not (root / name).is_file():
            yield Problem("is not a file", field=field, found=repr(name))
        elif field != "config" and not (root / name).is_dir():
            yield Problem("is not a folder", field=field, found=repr(name))
    for text in mistyped_patterns(root, file.exclude):
        yield Problem(text, field="exclude")
    for name in file.accepted:
        if name not in DIFFERENCES:
            text = f"unknown difference{did_you_mean(name, DIFFERENCES)}"
            yield Problem(text, field="accept", found=repr(name), allowed=", ".join(DIFFERENCES))
    if file.project and not re.fullmatch(SOURCE_NAME, file.project):
        yield Problem(f"has to be {_EXAMPLES['project']}", field="project")
    if file.python_version and not re.fullmatch(r"3\.(1[1-9]|[2-9]\d)", file.python_version):
        yield Problem('has to be a minor version from 3.11 on, such as "3.12"', field="python")
    for field in ("requires", "constraints"):
        if file.interpreter and getattr(file, field) is not None:
            yield Problem(f"can't be combined with `{field}`: remove one of them", field="python")


def environment_of(
    file: AirflowFile, paths: Iterable[Path], config: Mapping[str, str]
) -> dict[str, str]:
    """`paths`: the project's files, whose most common imports the fork server loads in advance.
    `config`: the settings from airflow.cfg."""
    texts = (head_of(path) for path in sorted(paths) if path.suffix == ".py")
    counts = Counter(name.decode() for text in texts for name in _IMPORT.findall(text))
    imports = " ".join(sorted(name for name, _ in counts.most_common(_MAX_IMPORTS)))
    own = {IMPORTS_VARIABLE: imports}
    env = {**_SETTINGS, **(_SETTINGS_OF_2 if file.airflow == 2 else {}), **config, **file.env}
    # These are paths of Airflow's server. Attempts set them to the folders in the bundle.
    return {name: text for name, text in env.items() if name not in FOLDER_VARIABLES} | own
