"""Stores the state of the environments on a worker, as the worker has reported it."""

from __future__ import annotations

from collections.abc import Mapping

from grampus.domain.definition.requirements import team_environment
from grampus.protocol import EnvironmentState

#: Time in ms after a failure during which a worker is not asked again, if another one has the
#: environment.
PAUSE_MS = 300_000


class WorkerEnvironments:
    """The environments of one worker, as far as it has reported them."""

    def __init__(self) -> None:
        #: None before the first report.
        self._states: dict[str, EnvironmentState] | None = None
        #: Wall time in ms since which each environment is being made.
        self._since: dict[str, int] = {}
        #: Wall time in ms of the last failure to make each environment.
        self._failed_at: dict[str, int] = {}
        #: Wall time in ms of the first report of each failure that the worker still reports.
        self._failed_since: dict[str, int] = {}
        #: False for a worker that can't isolate, and so has one set for all teams.
        self.is_by_team = False

    def report(self, states: Mapping[str, EnvironmentState], now: int) -> None:
        """Replaces the state."""
        self._states = dict(states)
        making = [key for key, state in self._states.items() if state == "making"]
        self._since = {key: self._since.get(key, now) for key in making}
        failed = [key for key, state in self._states.items() if state == "failed"]
        self._failed_since = {key: self._failed_since.get(key, now) for key in failed}
        recent = {key: at for key, at in self._failed_at.items() if 0 <= now - at < PAUSE_MS}
        self._failed_at = recent | dict.fromkeys(failed, now)

    def _name(self, key: str) -> str:
        return key if self.is_by_team else team_environment("", key)

    def request(self, key: str, now: int) -> None:
        """Records a request to make an environment. The next report of the worker replaces this."""
        if self._states is not None:
            self._states[self._name(key)] = "making"
            self._since[self._name(key)] = now

    def forget_failure(self, key: str, before: int) -> None:
        """Lets the worker be asked again if it reported the failure before this wall time in ms."""
        if self._states and self.has_failed(key) and self._failed_since[self._name(key)] <= before:
            del self._states[self._name(key)]

    def has(self, key: str) -> bool:
        """Returns True if tasks with this environment can start."""
        return (self._states or {}).get(self._name(key)) == "ready"

    def lacks_model(self, key: str) -> bool:
        """Returns True if a task with this `ReadyTask.model` would have to fetch it."""
        return bool(key) and self._name(key) not in (self._states or {})

    def has_failed(self, key: str) -> bool:
        """Returns True if tasks would fail at once, because the installation has just failed."""
        return (self._states or {}).get(self._name(key)) == "failed"

    def making_since(self, key: str) -> int | None:
        """Returns the wall time in ms since which the worker is making an environment, or None."""
        return self._since.get(self._name(key))

    def is_poor_choice(self, key: str) -> bool:
        """Returns True if the worker has failed to make the environment in the last minutes, so
        that other workers are preferred."""
        return self._name(key) in self._failed_at

    def may_make(self, key: str) -> bool:
        """Returns True if the worker does not have the environment and is not making it."""
        return self._states is not None and self._name(key) not in self._states
