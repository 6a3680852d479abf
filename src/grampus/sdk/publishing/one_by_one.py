"""Publishes several definitions on a cluster that is too old to take them in one request.

It first looks for what the server would refuse. That cannot be complete, and the cluster can change
meanwhile, so an error says exactly which definitions were published.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cache

from msgspec import Struct

from grampus.domain.model import ModelReference
from grampus.domain.schedules.schedule_names import schedules_of
from grampus.domain.workflow import Serve
from grampus.errors import GrampusError, NotFound, OutcomeUnknown, Problem
from grampus.sdk.answers import Applied
from grampus.sdk.http.naming import segment
from grampus.sdk.loading.loaded import Loaded, started_names
from grampus.sdk.publishing.refusals import NOTHING, locate, locate_error, refusal, with_outcome
from grampus.sdk.publishing.server import Server

#: Maximum depth of runs that start runs, as released servers have it.
_MAX_DEPTH = 8


class _Anything(Struct):
    """An answer whose content is of no interest."""


def publish_one_by_one(server: Server, loaded: Sequence[Loaded]) -> list[Applied]:
    server.check_versions(loaded)
    checks = _Checks(server, loaded)
    if problems := [locate(each, found) for each in loaded for found in checks.problems(each)]:
        raise with_outcome(refusal(problems), NOTHING)
    given, loaded = loaded, _in_order(loaded)
    answers: list[Applied] = []
    for each in loaded:
        try:
            answers.append(server.apply_one(each))
        except KeyboardInterrupt as error:
            raise with_outcome(error, _outcome(loaded, answers, is_unsure=True)) from None
        except GrampusError as error:
            text = _outcome(loaded, answers, is_unsure=isinstance(error, OutcomeUnknown))
            raise with_outcome(locate_error(each, error), text) from None
    by_name = {each.name: each for each in answers}
    return [by_name[each.workflow.name] for each in given]


def _in_order(loaded: Sequence[Loaded]) -> list[Loaded]:
    """Returns each workflow after those that it starts, and after those from which its schedules
    take their time zone."""
    left = {each.workflow.name: each for each in loaded}
    ordered: list[Loaded] = []
    while left:
        ready = [name for name, each in left.items() if left.keys().isdisjoint(_needed(each))]
        ordered += [left.pop(name) for name in ready or list(left)]
    return ordered


def _needed(loaded: Loaded) -> list[str]:
    schedules = schedules_of(loaded.workflow).values()
    return [*started_names(loaded.workflow), *(name for each in schedules for name in each.after)]


def _outcome(loaded: Sequence[Loaded], answers: Sequence[Applied], *, is_unsure: bool) -> str:
    left = [each.workflow.name for each in loaded[len(answers) :]]
    lists = {
        "published": [f"{each.name} v{each.version}" for each in answers if each.created],
        "unchanged": [each.name for each in answers if not each.created],
        "perhaps published": left[:is_unsure],
        "not published": left[is_unsure:],
    }
    lines = [f"{what}: {', '.join(names)}" for what, names in lists.items() if names]
    return "\n  ".join(["this cluster is too old to publish all or nothing", *lines])


class _Checks:
    """Compares definitions with the state of the cluster. Asks for each thing once."""

    def __init__(self, server: Server, loaded: Sequence[Loaded]) -> None:
        self._server = server
        self._new = {each.workflow.name: started_names(each.workflow) for each in loaded}
        self._exists = cache(self._ask)
        self._find = cache(server.find_workflow)

    def _ask(self, path: str) -> bool:
        try:
            self._server.api.get(path, _Anything)
        except NotFound:
            return False
        return True

    def problems(self, loaded: Loaded) -> Iterator[Problem]:
        workflow = loaded.workflow
        name = workflow.name
        if self._find(name) is not None:
            is_service = self._exists(f"/services/{segment(name)}")
            if is_service != (workflow.service is not None):
                kind = "service" if is_service else "workflow"
                yield Problem(f"there is a {kind} {name}: delete it first, or choose another name")
        users = {claim.pool: task for task in reversed(workflow.tasks) for claim in task.claims}
        for pool, task in users.items():
            if not self._exists(f"/pools/{segment(pool)}"):
                text = f"there is no pool {pool}. Create it first, such as with `grampus pool set"
                yield Problem(f"{text} {pool} 3`", field=f"tasks.{task.name}.pool")
        for action in (task.served for task in workflow.tasks):
            if action is not None and not self._has_model(action):
                model = ModelReference(action.model, action.alias, action.version)
                yield Problem(f"there is no model {model}: grampus model list shows all")
        if text := self._check_starts([name], {}):
            yield Problem(text)

    def _has_model(self, action: Serve) -> bool:
        path, which = f"/models/{segment(action.model)}", action.alias or action.version
        return self._exists(path if which is None else f"{path}/versions/{segment(str(which))}")

    def _check_starts(self, way: list[str], depths: dict[str, int]) -> str:
        """Returns why the workflows that the last one of `way` starts are refused, or "".
        `depths`: the longest way on which each workflow was checked."""
        for name in self._started_by(way[-1]):
            longer = [*way, name]
            if name in way:
                return f"{name} starts itself: {' → '.join(longer[way.index(name) :])}"
            if len(way) > _MAX_DEPTH:
                return f"runs start runs {_MAX_DEPTH} deep at most: {' → '.join(longer)}"
            if depths.get(name, 0) < len(longer):
                depths[name] = len(longer)
                if text := self._check_starts(longer, depths):
                    return text
        return ""

    def _started_by(self, name: str) -> list[str]:
        if name in self._new:
            return self._new[name]
        info = self._find(name)
        actions = [task["action"] for task in (info.definition["tasks"] if info else ())]
        return [action["name"] for action in actions if action["type"] == "workflow"]
