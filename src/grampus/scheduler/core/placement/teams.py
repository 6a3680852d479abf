"""Knows the owner of each run, and counts what teams use of their quotas."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Literal, NamedTuple, TypeVar

from msgspec.structs import replace

from grampus.domain.airflow.waiting import is_holding
from grampus.domain.definition.requirements import team_environment
from grampus.domain.resources.booking import WHOLE_GPU
from grampus.domain.resources.quota import Quota
from grampus.scheduler.core.inputs import LiveAttempt, ReadyTask, TeamsLoaded
from grampus.scheduler.core.placement.shares import Shares

_Work = TypeVar("_Work", ReadyTask, LiveAttempt)
#: An owner, and one thing that its quota can limit. GPUs are counted in thousandths.
Account = tuple[str, Literal["slots", "gpus"]]


class Charge(NamedTuple):
    """What a task needs of one limit of a quota."""

    account: Account
    amount: int
    limit: int


class Teams:
    def __init__(self) -> None:
        #: By run.
        self.owners: dict[str, str] = {}
        self.isolated: dict[str, str] = {}
        #: By owner.
        self.quotas: dict[str, Quota] = {}
        #: The teams whose quota of slots is 0 for now: see `StorageShort`.
        self.waiting = frozenset[str]()
        #: By live attempts and proposed starts, for owners that have a quota.
        self.used = Counter[Account]()
        #: The task for which the last walk has kept the rest of a quota.
        self.kept_for: dict[Account, ReadyTask] = {}
        #: None without isolation. Teams then only take turns.
        self.shares: Shares | None = None
        self.requires_isolation = False
        self._reserved = frozenset[str]()

    def share_of(self, task: ReadyTask) -> tuple[float, int] | None:
        return None if self.shares is None else self.shares.of(task)

    def load(self, loaded: TeamsLoaded) -> None:
        """The caller then marks and counts all work again."""
        self.owners, self.isolated = dict(loaded.owners), dict(loaded.isolated)
        self.quotas = {quota.pattern: quota for quota in loaded.quotas}
        self.waiting = loaded.waiting
        for team in sorted(loaded.waiting):
            self.quotas[team] = replace(self.quotas.get(team, Quota(team)), slots=0)
        self.used, self.kept_for = Counter(), {}
        self.shares = None if loaded.isolation == "off" else Shares(self.shares)
        self.requires_isolation, self._reserved = loaded.isolation == "required", loaded.reserved

    def mark(self, work: _Work) -> _Work:
        """Returns the work with its owner, and with the priority that its quota allows."""
        is_isolated = work.run in self.isolated
        if isinstance(work, ReadyTask) and (
            work.environment or work.model or work.needs_isolation or is_isolated
        ):
            is_required = (
                is_isolated and self.requires_isolation and work.group not in self._reserved
            )
            environment = self.environment_of(work.run, work.environment)
            model = self.environment_of(work.run, work.model)
            work = replace(work, environment=environment, model=model, needs_isolation=is_required)
        owner = self.owners.get(work.run, "")
        if not owner and not work.owner:
            return work
        if isinstance(work, LiveAttempt):
            asked = work.booking.priority if work.booking else 0
            return replace(
                work, owner=owner, excess_priority=self._excess(owner, asked, is_isolated)
            )
        asked = work.priority + work.excess_priority
        excess = 0 if is_holding(asked) else self._excess(owner, asked, is_isolated)
        return replace(
            work,
            owner=owner,
            priority=asked - excess,
            excess_priority=excess,
            own_priority=excess if is_isolated else 0,
        )

    def environment_of(self, run: str, key: str) -> str:
        return team_environment(self.isolated.get(run, ""), key)

    def _excess(self, owner: str, priority: int, is_isolated: bool) -> int:
        quota = self.quotas.get(owner)
        if quota is not None and quota.priority is not None:
            return max(priority - quota.priority, 0)
        return max(priority, 0) if is_isolated else 0

    def count(self, work: ReadyTask | LiveAttempt, sign: int = 1) -> None:
        """Adds an attempt, or with -1 removes it. Each member of a gang is one."""
        if work.owner in self.quotas:
            if self.limits_slots(work.owner):
                self.used[work.owner, "slots"] += sign * work.slots
            self.used[work.owner, "gpus"] += sign * (work.needs.gpu if work.needs else 0)

    def charges(self, task: ReadyTask) -> Iterator[Charge]:
        """Yields what a task needs of its quota, with all members of its gang."""
        quota = self.quotas.get(task.owner)
        if quota is None:
            return
        nodes, gpu = (task.needs.nodes, task.needs.gpu) if task.needs else (1, 0)
        if task.slots and quota.slots is not None:
            yield Charge((task.owner, "slots"), nodes * task.slots, quota.slots)
        if gpu and quota.gpus is not None:
            yield Charge((task.owner, "gpus"), nodes * gpu, quota.gpus * WHOLE_GPU)

    def fits(self, charge: Charge, promised: int = 0) -> bool:
        return self.used[charge.account] + promised + charge.amount <= charge.limit

    def limits_slots(self, owner: str) -> bool:
        return owner in self.quotas and self.quotas[owner].slots is not None
