"""Makes the workflow for a dbt manifest."""

from __future__ import annotations

import shlex
from graphlib import CycleError
from pathlib import PurePosixPath
from typing import Any, NamedTuple

from msgspec import Struct

from grampus.importers.dbt.graph import Node, Selectors, plan_steps
from grampus.importers.draft import Draft, Names
from grampus.importers.templates import literal

CHECK_SCRIPT = "check_dbt_graph.py"
#: Maximum length of a task's description, in characters.
_MAX_DESCRIPTION = 200


class Metadata(Struct, frozen=True):
    dbt_version: str
    project_name: str
    adapter_type: str


class Manifest(Struct, frozen=True):
    """The fields of `manifest.json` that the conversion reads, since dbt 1.6."""

    metadata: Metadata
    nodes: dict[str, Node]
    parent_map: dict[str, list[str]]
    sources: dict[str, Node] = {}
    unit_tests: dict[str, Node] = {}
    functions: dict[str, Node] = {}


class Project(NamedTuple):
    #: Its folder, and patterns of its files, relative to the workflow file.
    folder: str
    include: list[str]
    #: See `check_dbt_graph`.
    fingerprint: str


def convert_manifest(
    manifest: Manifest, project: Project, name: str, base: dict[str, Any]
) -> Draft:
    """Returns the draft. It lacks the fields in `base`, which the user provides."""
    about = manifest.metadata
    draft = Draft(Names().add(name or about.project_name, "dbt"))
    draft.comments = ["Written by `grampus import dbt`. Keep your own settings in its --with file."]
    options: dict[str, Any] = {}
    has_turns = any(option in base.get("defaults", ()) for option in ("pool", "writes"))
    if about.adapter_type == "duckdb" and not has_turns:
        options["pool"] = pool = Names().add(f"dbt_{about.project_name}", "dbt")
        draft.note(
            "DuckDB's file has to outlive each task, so keep its folder in a dataset: add"
            " `defaults: {writes: {NAME: FOLDER}}` to the --with file. If the file has an absolute"
            f" path instead, allow one writer at a time: grampus pool set {pool} 1"
        )
    for node in manifest.nodes.values():
        if node.resource_type == "operation":
            draft.refusals.append(
                f"{node.name}: on-run-start and on-run-end hooks would run for every model. Move"
                " them into model hooks, or run `dbt build` as one task"
            )
    tasks = _tasks(draft, manifest, project)
    if "defaults" in base:
        tasks = {key: task | options for key, task in tasks.items()}
    fields = {
        "description": f"Builds the dbt project {about.project_name}.",
        "tags": ["dbt"],
        "on_failure": "continue",
        "max_active_runs": 1,
        "requires": [f"dbt-core=={about.dbt_version}", f"dbt-{about.adapter_type}"],
        "include": [CHECK_SCRIPT, *project.include],
        "defaults": options,
        "tasks": tasks,
    }
    draft.fields = {key: value for key, value in fields.items() if value and key not in base}
    return draft


def _tasks(draft: Draft, manifest: Manifest, project: Project) -> dict[str, dict[str, Any]]:
    nodes = manifest.nodes | manifest.sources | manifest.unit_tests | manifest.functions
    try:
        steps = plan_steps(nodes, manifest.parent_map)
    except CycleError as error:
        draft.refusals.append(f"these models depend on each other: {', '.join(error.args[1])}")
        return {}
    if not steps:
        draft.refusals.append("the project has no models, seeds, snapshots or tests")
    names, selectors = Names(), Selectors(nodes)
    # Models choose their names first, so that a test or a source never takes one of theirs.
    ranked = sorted(steps, key=lambda step: (step.node.resource_type != "model", step.id))
    named = {step.id: names.add(step.node.label, step.node.resource_type) for step in ranked}
    check = names.add("check_graph", "")
    # `cwd`, or a path with a slash, would send the whole folder, with `target` and `logs`.
    folders = PurePosixPath(project.folder).parts
    enter = "".join(f"cd {literal(shlex.quote(folder))} && " for folder in folders)
    script = "../" * len(folders) + CHECK_SCRIPT
    tasks: dict[str, dict[str, Any]] = {
        check: {
            "description": "Fails if the project has changed since it was imported.",
            "shell": f"{enter}dbt parse --quiet --target-path .check &&"
            f" python3 {script} .check/manifest.json {project.fingerprint}",
        }
    }
    for id, node, after in steps:
        task = tasks[named[id]] = {}
        if lines := (node.description or "").strip().splitlines():
            task["description"] = lines[0][:_MAX_DESCRIPTION]
        with draft.part(id):
            selector = shlex.quote(selectors.of(node))
            task["shell"] = f"{enter}dbt build --select {selector} --indirect-selection cautious"
        task["after"] = [named[up] for up in after] or [check]
    return tasks
