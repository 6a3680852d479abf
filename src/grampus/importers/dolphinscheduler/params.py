"""Resolves `${name}` to a constant, a param of the workflow, or the output of an upstream task."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from grampus.ids import is_name
from grampus.importers.dolphinscheduler.dates import date_expression, replace_dates
from grampus.importers.dolphinscheduler.export import Export, Property, TaskDefinition
from grampus.importers.dolphinscheduler.graph import Graph
from grampus.importers.dolphinscheduler.passwords import Passwords, is_password
from grampus.importers.draft import Names, Unconvertible
from grampus.importers.templates import (
    Expression,
    Text,
    constant,
    expression,
    quote,
    replace,
    template,
)

#: Matches a placeholder, with up to one level of braces in it.
_PLACEHOLDER = re.compile(r"\$\{((?:[^{}]|\{[^{}]*\})*)\}")
_DATES = {
    "system.biz.date": "yyyyMMdd-1",
    "system.biz.curdate": "yyyyMMdd",
    "system.datetime": "yyyyMMddHHmmss",
}
INTEGERS = ("INTEGER", "LONG")
#: Limits for parameters that contain each other: how deep, and how many characters in all.
_MAX_DEPTH, _MAX_SIZE = 20, 1_000_000


class Globals:
    """The global parameters of a workflow, and which of them become its params."""

    def __init__(self, export: Export, inherited: list[str]) -> None:
        """`inherited`: names that it gets from the workflows that start it."""
        self.declared = {each.prop: each for each in export.workflow_definition.global_params}
        self.inherited = inherited
        # A default cannot use other params, so such a value is inserted wherever it is used.
        own = [
            name
            for name, each in self.declared.items()
            if name in inherited or set(_PLACEHOLDER.findall(each.text)) <= _DATES.keys()
        ]
        names = Names()
        self.names = {name: names.add(name, "param") for name in dict.fromkeys([*own, *inherited])}

    def is_integer(self, name: str) -> bool:
        found = self.declared.get(name)
        if found is None or found.type not in INTEGERS:
            return False
        return re.fullmatch(r"0|-?[1-9][0-9]{0,17}", found.text) is not None

    def declaration(self, name: str) -> Any:
        """Returns the entry in `params`. Raises Unconvertible."""
        if name not in self.declared:
            return {"type": "str", "description": "Passed by the workflow that starts this one."}
        text = self.declared[name].text
        if self.is_integer(name):
            return int(text)
        if not set(_PLACEHOLDER.findall(text)) <= _DATES.keys():
            raise Unconvertible("a parent workflow sets it, and its default uses other parameters")
        dated = replace(text, _PLACEHOLDER, lambda found: (date_expression(_DATES[found[1]]),))
        return template(replace_dates(dated))


class Scope:
    """The parameters that one task sees."""

    def __init__(
        self, export: Export, graph: Graph, shared: Globals, project: Mapping[str, str],
        task: TaskDefinition, passwords: Passwords | None,
    ) -> None:  # fmt: skip
        """`passwords` is None for a task that cannot use secrets."""
        self._passwords = passwords
        self._export, self._graph, self._shared, self._project = export, graph, shared, project
        self._task, self.release = task, export.release
        self._local = task.local_params("IN")
        self._size = 0
        #: The names in `${...}` that are not parameters.
        self.unknown: list[str] = []

    def expand(self, text: str) -> Text:
        """Returns a text with its parameters and dates replaced. Raises Unconvertible."""
        return replace_dates(self._expand(text, ()))

    def find(self, name: str) -> tuple[Text, str]:
        """Returns the value of a parameter and its type. Raises Unconvertible."""
        found = self._find(name, ())
        if found is None:
            raise Unconvertible(describe_unknown(name))
        return replace_dates(found[0]), found[1]

    def find_global(self, name: str) -> Text:
        """Returns the value of a global parameter, even if a local one hides it."""
        found = self._find(name, (("local", name),))
        assert found is not None
        return replace_dates(found[0])

    def declared(self) -> list[str]:
        """Returns the names of the local, global and project parameters."""
        return list(dict.fromkeys([*self._local, *self._shared.declared, *self._project]))

    def producers(self, name: str) -> list[TaskDefinition]:
        """Returns the upstream tasks that set a parameter."""
        graph = self._graph
        if name not in graph.setters:
            tasks = (graph.tasks[code] for code in sorted(graph.tasks))
            graph.setters[name] = [t for t in tasks if t.flag == "YES" and _sets(t, name)]
        return [t for t in graph.setters[name] if graph.is_ancestor(t.code, self._task.code)]

    def levels(self, name: str) -> list[str]:
        """Returns where a name is defined, beginning with the definition that counts."""
        found = {
            "local": name in self._local,
            "upstream": bool(self.producers(name)),
            "global": name in self._shared.declared or name in self._shared.names,
            "project": name in self._project,
        }
        first = ("upstream", "local") if self._export.says_workflow else ("local", "upstream")
        return [level for level in (*first, "global", "project") if found[level]]

    def _expand(self, text: str, active: tuple[tuple[str, str], ...]) -> Text:
        def value(match: re.Match[str]) -> Text:
            name: str | None = match[1]
            if re.fullmatch(r"[\w.]*\$\{[\w.]+\}[\w.${}]*", match[1]):
                name = constant(self._expand(match[1], active))
            if name is None:
                raise Unconvertible(f"{match[0]} computes the name of a parameter")
            if (found := self._find(name, active)) is None:
                self.unknown.append(match[1])
            return (match[0],) if found is None else found[0]

        self._size += len(text) + 1
        if len(active) > _MAX_DEPTH or self._size > _MAX_SIZE:
            raise Unconvertible("its parameters are too large, or nested too deeply")
        return replace(text, _PLACEHOLDER, value)

    def _find(self, name: str, active: tuple[tuple[str, str], ...]) -> tuple[Text, str] | None:
        """`active`: the definitions that are being expanded. A local `day` with the value `${day}`
        means the next definition of that name."""
        defined = self.levels(name)
        levels = [level for level in defined if (level, name) not in active]
        if not levels:
            if defined:
                raise Unconvertible(f"the parameter {name} refers to itself")
            built_in = self._built_in(name)
            return None if built_in is None else ((built_in,), "VARCHAR")
        level, shared = levels[0], self._shared
        is_passed_on = level == "local" and self._local[name].text == f"${{{name}}}"
        if len(levels) > 1 and self.release < (3, 0) and not is_passed_on:
            raise Unconvertible(
                f"{name} is both a {level} and a {levels[1]} parameter, and releases of"
                " DolphinScheduler 2 differ in which one counts: rename one"
            )
        if level == "upstream":
            return self._output(name)
        if level == "project":
            found = Property(name, value=self._project[name])
        else:
            found = (
                self._local[name] if level == "local" else shared.declared.get(name, Property(name))
            )
        is_inherited = level == "global" and name in shared.inherited
        if self._passwords and is_password(name, found.text) and not is_inherited:
            return (self._passwords.secret(found.text, f"the parameter {name}"),), found.type
        if level == "global" and name in shared.names:
            return (
                Expression(f"params.{shared.names[name]}", shared.is_integer(name)),
            ), found.type
        return self._expand(found.text, (*active, (level, name))), found.type

    def _output(self, name: str) -> tuple[Text, str]:
        producer, *others = self.producers(name)
        origin = f"{name} comes from {producer.name}"
        if others:
            raise Unconvertible(f"{origin} and from {others[0].name}: give each its own name")
        if not self._graph.has_run(producer.code, self._task.code):
            raise Unconvertible(f"{origin}, which can be skipped: use `either` or `default`")
        declared = producer.local_params("OUT").get(name)
        if declared is None or producer.task_type not in ("SHELL", "PYTHON", "SQL"):
            raise Unconvertible(f"{origin}, and outputs of {producer.task_type} are not converted")
        if "$" in declared.text:
            raise Unconvertible(f"{origin}, where its default is not a constant")
        output = f"tasks.{self._graph.names[producer.code]}.output"
        key = f".{name}" if is_name(name) else f"[{quote(name)}]"
        default = expression((declared.text,))
        if producer.task_type != "SQL":
            source = f"{output}{key} | default({default})"
        elif self._graph.may_fail(producer):
            raise Unconvertible(f"{origin}, which may fail: use `default`")
        else:
            # A query without rows gives "", and one with several rows gives nothing.
            several = f"{default} if {output} else ''" if declared.text else default
            cell = f"{output}[0]{key}"
            one = f"('null' if {cell} is none else {cell})"
            source = f"({one} if {output} | length == 1 else {several})"
        return (Expression(source),), declared.type

    def _built_in(self, name: str) -> str | Expression | None:
        if name in _DATES:
            return date_expression(_DATES[name])
        definition = self._export.workflow_definition
        known: dict[str, str | Expression] = {
            "system.task.definition.name": self._task.name,
            "system.task.definition.code": str(self._task.code),
            "system.workflow.definition.name": definition.name,
            "system.workflow.definition.code": str(definition.code),
            "system.project.name": definition.project_name,
            "system.project.code": str(definition.project_code or ""),
        }
        if name.startswith("system.") and not known.get(name):
            raise Unconvertible(
                f"${{{name}}} has no equivalent: use $GRAMPUS_RUN, $GRAMPUS_TASK or $PWD instead"
            )
        return known.get(name)


def _sets(task: TaskDefinition, name: str) -> bool:
    is_response = task.task_type == "HTTP" and name == f"{task.name}.response"
    return is_response or name in task.local_params("OUT")


def describe_unknown(name: str) -> str:
    return f"${{{name}}} is not in the export. If it is a project parameter, add -p {name}=VALUE"
