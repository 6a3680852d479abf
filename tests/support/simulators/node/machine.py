"""Models a machine with its wardens, which can be suspended and rebooted.

While a machine is suspended, only its clock continues. After a reboot no earlier process is left.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence, Sized
from pathlib import Path
from typing import Protocol

from grampus.worker.process.warden_messages import Launch
from tests.support.simulators.node.invariants.node import NodeInvariants
from tests.support.simulators.world.world import World

#: Seconds between two checks of the leases.
LEASE_CHECK_INTERVAL_S = 0.5


class WardenProcess(Protocol):
    """The part of a simulated warden that its machine and the faults of the machine use."""

    alive: bool

    @property
    def attempts(self) -> Sized:
        """The attempts that still have processes."""
        ...

    def answers_at(self, port: int) -> bool:
        """Returns True if an endpoint answers at this port now."""
        ...

    def disturb_endpoint(self, silence: float) -> None:
        """Lets one endpoint crash, or with `silence` not answer for this many seconds."""
        ...

    def kill(self) -> None:
        """Kills the warden as SIGKILL does. Its attempts end a moment later."""
        ...

    def on_power_off(self) -> None:
        """Removes the warden and its attempts immediately, because the machine is off."""
        ...


class Machine:
    """A machine with its wardens. The duration of an attempt is random, up to one of `durations` in
    seconds."""

    def __init__(
        self,
        world: World,
        invariants: NodeInvariants,
        folder: Path,
        durations: Sequence[float] = (0.002, 0.2, 2.0, 15.0),
    ) -> None:
        self.world = world
        #: How many bytes to add to the output of each attempt, to make it a blob.
        self.output_padding = 0
        #: The exit code of all its attempts, or None for random ones. A failure then comes at once.
        self.exit_code: int | None = None
        #: What an attempt does with its files, at its start.
        self.on_start: Callable[[Launch], None] = lambda launch: None
        self.durations = durations
        self.invariants = invariants
        self.folder = folder
        self.boots = 1
        #: A clone may have the same `id`. Its boots and wardens have a prefix.
        self.id = f"machine of {folder}"
        self.prefix = ""
        #: The machine is suspended until this virtual time. Its clock continues.
        self.asleep_until = 0.0
        self.wardens: list[WardenProcess] = []
        self._instances = 0
        #: Number of endpoints that its worker can run.
        self.endpoints = 1

    def boot_id(self) -> str:
        return f"{self.prefix}boot{self.boots}"

    def instance(self) -> str:
        self._instances += 1
        return f"{self.prefix}warden{self._instances}"

    def check_awake(self, do: Callable[[], None]) -> bool:
        """Returns True if the machine is awake. Otherwise calls `do` when it wakes."""
        if self.asleep_until <= self.world.time:
            return True
        self.world.call_after(self.asleep_until - self.world.time, do)
        return False

    def was_asleep(self) -> bool:
        """Returns True if the machine is suspended, or was so recently that it had no chance to end
        attempts in time."""
        return self.world.time < self.asleep_until + 2 * LEASE_CHECK_INTERVAL_S

    def probe(self, port: int) -> str:
        """Returns why no endpoint answers at this port, or ""."""
        if any(warden.answers_at(port) for warden in self.wardens):
            return ""
        return f"nothing listens on its port {port}"

    @property
    def is_idle(self) -> bool:
        """True if no warden and no attempt is left."""
        return not any(warden.alive or warden.attempts for warden in self.wardens)

    def reboot(self) -> None:
        """Ends everything that runs on the machine, and begins a new boot."""
        for warden in self.wardens:
            warden.on_power_off()
        self.wardens.clear()
        self.boots += 1
