"""Defines loaded workflows and services, with the workflows that their tasks start."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path

import msgspec
from msgspec import Struct

from grampus.domain.validation.locations import Locations, with_location
from grampus.domain.validation.service import as_in_file
from grampus.domain.workflow import StartWorkflow, Workflow
from grampus.errors import Problem
from grampus.system.text_files import display_path

#: Length at which a chain of starts is not followed further. The server refuses much shorter ones.
_MAX_DEPTH = 100


class ProjectName(Struct, frozen=True):
    name: str
    root: Path


class Loaded(Struct, frozen=True):
    """A workflow or service that can be applied, with its files."""

    #: The workflow in its canonical form, with the hash of `bundle`.
    workflow: Workflow
    #: The files that its tasks need, as a zip. None when there are none, or when the file names a
    #: bundle that the server has.
    bundle: bytes | None
    #: The file that declares the workflow.
    source: Path
    #: Warnings: things that are probably a mistake.
    notes: tuple[Problem, ...] = ()
    #: Number of replicas that a service declares; None if it declares none.
    replicas: int | None = None
    #: The workflows that its tasks start, as far as they were loaded together. They are applied
    #: before it.
    starts: tuple[Loaded, ...] = ()
    #: File and line of each field.
    places: Locations = {}
    #: Modules and packages that the workers have installed, as the file says.
    installed: tuple[str, ...] = ()
    #: By field: the text of each param of a notebook that YAML has read as a number or a boolean.
    written: dict[str, str] = {}
    #: By name: the user's file that declares each workflow whose function it starts. Unlike
    #: `starts`, this includes imported workflows.
    declared_in: dict[str, Path] = {}
    #: The project whose files `bundle` has.
    project: ProjectName | None = None

    def is_installed(self, module: str) -> bool:
        return is_within(module, self.installed)

    def locate(self, problem: Problem) -> Problem:
        """Returns a problem that was found after loading, with file, line and the name of the
        workflow."""
        kind = "workflow" if self.workflow.service is None else "service"
        named = problem if kind == "workflow" else as_in_file(problem)
        placed = with_location(replace(named, field=named.field or kind), self.places)
        return replace(
            named,
            message=f"{named.message} (in {kind} {self.workflow.name})",
            file=placed.file or display_path(str(self.source)),
            line=placed.line,
        )

    def started(self) -> list[Loaded]:
        """Returns the workflows that have to be applied before this one, each once, in order."""
        found: dict[str, Loaded] = {}
        for each in self.starts:
            for inner in (*each.started(), each):
                found.setdefault(inner.workflow.name, inner)
        return list(found.values())


def is_within(module: str, packages: Iterable[str]) -> bool:
    """Returns True if `module` is one of `packages`, or a part of one."""
    return any(f"{module}.".startswith(f"{package}.") for package in packages)


def started_names(workflow: Workflow) -> list[str]:
    """Returns the names of the workflows that the tasks of `workflow` start."""
    actions = (task.action for task in workflow.tasks)
    return list(dict.fromkeys(a.name for a in actions if isinstance(a, StartWorkflow)))


def starting_field(workflow: Workflow, name: str) -> str:
    """Returns the path of the first task that starts the workflow `name`, or ""."""
    for task in workflow.tasks:
        if isinstance(task.action, StartWorkflow) and task.action.name == name:
            return f"tasks.{task.name}"
    return ""


def link_started(loaded: Sequence[Loaded]) -> tuple[list[Loaded], list[Problem]]:
    """Returns the workflows with those that they start, which come first, and a problem for each
    cycle."""
    by_name = {each.workflow.name: each for each in loaded}
    done: dict[str, Loaded] = {}
    problems: list[Problem] = []

    def link(each: Loaded, way: tuple[str, ...]) -> Loaded:
        name = each.workflow.name
        if name not in done:
            starts = []
            for other in started_names(each.workflow):
                if other in (*way, name):
                    shown = " → ".join([*(*way, name)[(*way, name).index(other) :], other])
                    text = f"a workflow cannot start itself: {shown}"
                    file, line = each.places.get(starting_field(each.workflow, other), (None, None))
                    problems.append(Problem(text, file or display_path(str(each.source)), line))
                elif other in by_name and len(way) < _MAX_DEPTH:
                    starts.append(link(by_name[other], (*way, name)))
            done[name] = msgspec.structs.replace(each, starts=tuple(starts))
        return done[name]

    for each in loaded:
        link(each, ())
    return list(done.values()), problems


def not_started(loaded: Iterable[Loaded]) -> Iterator[Loaded]:
    """Yields the workflows that no other one starts. A user who names a file means these."""
    loaded = list(loaded)
    names = {name for each in loaded for name in started_names(each.workflow)}
    return (each for each in loaded if each.workflow.name not in names)
