"""Reads the project file, `grampus.yaml`."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import Any

from msgspec import Struct

from grampus.domain.definition.origin import SOURCE_FORMAT, SOURCE_NAME
from grampus.domain.scalars.rate import NO_RATE, parse_rate
from grampus.domain.scalars.suggestions import did_you_mean
from grampus.domain.validation.locations import Locations, with_location
from grampus.errors import InvalidInput, Problem
from grampus.sdk.checkout.mistyped_patterns import mistyped_patterns
from grampus.sdk.checkout.project_format import UPGRADE, describe_format
from grampus.sdk.loading.yaml.nodes import read_documents
from grampus.sdk.tracing.repair_field import repair
from grampus.system.project_root import PROJECT_FILE
from grampus.system.text_files import decode_text, display_path

_SIZE_LIMIT = 1024 * 1024
_FIELDS = (
    "project", "format", "reuse", "workflows", "exclude", "parts", "scratch", "pools",
    "alerts", "repair",
)  # fmt: skip
#: The fields of an alert rule, which are the options of `grampus alert add`, and their names in
#: the API.
_RULE = {
    "on": "on", "to": "to", "run": "run", "for": "workflows", "tags": "tags", "owners": "owners",
}  # fmt: skip
#: The fields with patterns as in a `.gitignore`.
_PATTERNS = ("exclude", "scratch")
_LISTS = ("on", "tags", "owners")


class ProjectFile(Struct, frozen=True):
    #: The source under which the cluster knows the project.
    name: str
    #: The folders and files that are searched for workflows, relative to the root.
    workflows: tuple[str, ...] = ()
    #: Patterns of paths that are neither searched nor sent to workers.
    exclude: tuple[str, ...] = ()
    #: The places of each, or its `places` and `rate`.
    pools: dict[str, int | dict[str, Any]] = {}
    #: Each rule as the API takes it. The server checks the values.
    alerts: tuple[dict[str, Any], ...] = ()
    places: Locations = {}
    #: Patterns of folders whose files are sent only with their own workflows.
    parts: tuple[str, ...] = ()
    #: Patterns of paths that tasks leave without a warning. Workers read them from the bundle.
    scratch: tuple[str, ...] = ()


def read_project_file(root: Path, *, with_dags: bool = False) -> ProjectFile:
    """`with_dags`: the project has Airflow DAGs, so it needs no workflows of its own. Raises
    InvalidInput with all problems."""
    path = root / PROJECT_FILE
    file = display_path(str(path))
    try:
        if path.stat().st_size > _SIZE_LIMIT:
            raise InvalidInput([Problem("is too large", file, allowed=f"{_SIZE_LIMIT} bytes")])
        documents, problems = read_documents(decode_text(path.read_bytes(), file), file)
    except OSError as error:
        raise InvalidInput([Problem(f"cannot be read: {error.strerror}", file)]) from None
    if problems := [*problems, *(each for document in documents for each in document.problems)]:
        raise InvalidInput(problems)
    if len(documents) != 1 or not isinstance(fields := documents[0].value, dict):
        raise InvalidInput([Problem("has to be one document with the line `project: NAME`", file)])
    places = documents[0].places
    fields = {name: value for name, value in fields.items() if value is not None}
    if "project" in fields:
        fields["project"] = documents[0].written.get("project", fields["project"])
    if not (problems := [*_check(fields), *_check_format(fields, with_dags)]):
        mistyped = mistyped_patterns(root, _listed(fields.get("exclude", [])))
        problems = [Problem(text, field="exclude") for text in mistyped]
    if problems:
        raise InvalidInput([with_location(each, places) for each in problems])
    return ProjectFile(
        fields["project"],
        tuple(str(PurePosixPath(each)) for each in _listed(fields.get("workflows", []))),
        tuple(_listed(fields.get("exclude", []))),
        fields.get("pools", {}),
        tuple(map(_as_request, fields.get("alerts", ()))),
        places,
        tuple(str(PurePosixPath(each)) for each in _listed(fields.get("parts", []))),
        tuple(_listed(fields.get("scratch", []))),
    )


def _listed(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]


def _as_request(rule: dict[str, Any]) -> dict[str, Any]:
    def read(name: str, value: Any) -> Any:
        is_short = name in _LISTS and isinstance(value, str)
        return [each.strip() for each in value.split(",")] if is_short else value

    return {_RULE[name]: read(name, value) for name, value in rule.items()}


def _check(fields: dict[str, Any]) -> Iterator[Problem]:
    yield from _unknown(fields, _FIELDS, "")
    name = fields.get("project")
    if not isinstance(name, str) or not re.fullmatch(SOURCE_NAME, name):
        text = "needs a name, such as `project: analytics`"
        yield Problem(text, field="project", allowed=SOURCE_FORMAT)
    if (reuse := fields.get("reuse", False)) is not False and reuse != "run":
        allowed = "run or false; only a task can have true"
        yield Problem("cannot be used", field="reuse", found=repr(reuse), allowed=allowed)
    try:
        repair(fields.get("repair", "manual"))
    except ValueError as error:
        found = repr(fields["repair"])
        yield Problem("cannot be used", field="repair", found=found, allowed=str(error))
    for field in ("workflows", "exclude", "parts", "scratch"):
        for path in _listed(fields.get(field, [])):
            if not isinstance(path, str) or not path or "\0" in path:
                yield Problem("has to be a path, or a list of paths", field=field, found=repr(path))
            elif ".." in path.split("/") or (field not in _PATTERNS and path.startswith("/")):
                yield Problem("is outside of the project's root", field=field, found=repr(path))
            elif path.startswith("!"):
                yield Problem("patterns with ! are not supported", field=field, found=repr(path))
    if not isinstance(pools := fields.get("pools", {}), dict):
        yield Problem("has to list names with their places, such as `warehouse: 3`", field="pools")
    else:
        for pool, settings in pools.items():
            yield from _check_pool(f"pools.{pool}", settings)
    rules = fields.get("alerts", [])
    if not isinstance(rules, list) or not all(isinstance(each, dict) for each in rules):
        yield Problem("has to list rules, such as `- {on: failed, to: team}`", field="alerts")
    else:
        for number, rule in enumerate(rules):
            yield from _unknown(rule, tuple(_RULE), f"alerts[{number}].")
            if "on" not in rule or ("to" in rule) == ("run" in rule):
                yield Problem("needs `on`, and either `to` or `run`", field=f"alerts[{number}]")


def _check_format(fields: dict[str, Any], with_dags: bool) -> Iterator[Problem]:
    if text := describe_format(str(fields.get("format", ""))):
        yield Problem(text, field="format")
    elif not (with_dags or fields.get("workflows")):
        yield Problem(f"is missing: {UPGRADE}", field="workflows")


def _unknown(fields: dict[str, Any], known: tuple[str, ...], path: str) -> Iterator[Problem]:
    for name in fields:
        if name not in known:
            text = f"unknown field{did_you_mean(name, known)}"
            yield Problem(text, field=f"{path}{name}", allowed=", ".join(known))


def _check_pool(field: str, given: object) -> Iterator[Problem]:
    settings = given if isinstance(given, dict) else {"places": given}
    places = settings.get("places")
    if type(places) is not int or places < 0 or settings.keys() - {"places", "rate"}:
        allowed = "such as 5, or {places: 5, rate: 60/1m}" if isinstance(given, dict) else None
        yield Problem(
            "has to be the number of places", field=field, found=repr(given), allowed=allowed
        )
    elif settings.get("rate", NO_RATE) != NO_RATE:
        try:
            parse_rate(str(settings["rate"]))
        except ValueError as error:
            yield Problem(str(error), field=f"{field}.rate")
