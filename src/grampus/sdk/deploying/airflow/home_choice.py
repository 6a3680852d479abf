"""Decides whether a project's tasks share a lasting home."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from msgspec.structs import replace

from grampus.domain.airflow.homes import SHARING_ADVICE
from grampus.domain.workflow import DEFAULT_GROUP, AirflowHome
from grampus.errors import InvalidInput, Problem
from grampus.sdk.answers import Worker
from grampus.sdk.checkout.file_rule import listed
from grampus.sdk.loading.dag_files import AIRFLOW_FILE

_SHARED_DISK = "start all these workers with --checkpoint-dir on a shared disk"
_PRIVATE = "`home: private` to give each task a temporary copy, whose files no other task sees"


@dataclass(frozen=True)
class HomeChoice:
    project: str
    #: The field `home` of airflow.yaml.
    asked: str | None
    layout: AirflowHome
    #: The projects whose homes its deployed DAGs use. "" stands for a private one.
    deployed: Collection[str]
    workers: Sequence[Worker]

    @property
    def is_shared(self) -> bool:
        by_default = not self.deployed or any(self.deployed)
        return self.asked == "shared" if self.asked else by_default

    @property
    def home(self) -> AirflowHome | None:
        if self.is_shared:
            return replace(self.layout, project=self.project)
        return self.layout if self.asked and self.layout.paths else None

    def check(self, groups: Collection[str]) -> None:
        """`groups` run the DAGs' tasks. Raises InvalidInput if their workers don't suit."""
        if not self.is_shared or not groups:
            return
        disks = [found for group in groups if (found := self._disks(group))]
        who = f"the workers of group {listed(sorted(groups))}"
        is_new = self.project not in self.deployed
        # The worker that has a deployed project's home may only be away.
        is_complete = len(disks) > 1 and all(x.connected and not x.draining for x in self.workers)
        if (is_new or is_complete) and disks and not any(disks[0].intersection(*disks)):
            text = f"{who} have no lasting disk in common for Airflow's home"
            raise _refusal(f"{text}: {_SHARED_DISK}, or set {_PRIVATE}")
        is_unknown = any(not self._disks(each) for each in groups if each != DEFAULT_GROUP)
        if is_new and not self.asked and (is_unknown or len(set().union(*disks)) > 1):
            raise _refusal(
                f"{who} {'may' if is_unknown else 'do'} not share a disk for Airflow's home. Set"
                " `home: shared` to run all tasks where the home is, as with the LocalExecutor, or"
                f" {_PRIVATE}. Or {_SHARED_DISK}"
            )

    def notes(self) -> Iterator[str]:
        if not (self.is_shared or self.asked):
            yield (
                "each task gets a temporary copy of Airflow's home, so no other task sees the files"
                f" that it writes. To share them, {SHARING_ADVICE}. Otherwise add `home: private`"
            )
        empty = [each for each in self.layout.folders if each not in ("logs", "config")]
        if empty and self.is_shared and self.project not in self.deployed:
            yield (
                "these folders of Airflow's container aren't deployed, so they begin"
                f" empty: {listed(empty)}. If tasks need what is in them today, copy it to the home"
            )
        for name in sorted(filter(None, self.deployed)):
            if name != self.project or not self.is_shared:
                yield f"these DAGs no longer see what tasks wrote in the home of the project {name}"

    def _disks(self, group: str) -> set[str | None]:
        return {
            each.resources.disk
            for each in self.workers
            if each.group == group and each.connected and each.resources and not each.draining
        }


def homes_in(definitions: Iterable[Mapping[str, Any]]) -> set[str]:
    """Returns `HomeChoice.deployed` for these workflows."""
    steps = (task.get("airflow") for each in definitions for task in each.get("tasks", ())[:1])
    return {step.get("home", {}).get("project", "") for step in steps if step}


def _refusal(text: str) -> InvalidInput:
    return InvalidInput([Problem(text, AIRFLOW_FILE, field="home")])
