"""Completes the variables and the command of a booked attempt.

Attempts of other tasks never get here, so nothing in this package costs them time.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from msgspec.structs import replace

from grampus.domain.training.member_variables import framework_variables, own_variables
from grampus.domain.workflow import Task
from grampus.errors import GrampusError
from grampus.protocol import Invocation
from grampus.tasks.launch import Process
from grampus.worker.gpus.inventory import GpuInventory
from grampus.worker.staging.booked.limits import share_variables, thread_variables
from grampus.worker.staging.booked.members import interface_variables, proxy_variables, refuse_port


class CannotStartHere(GrampusError):
    """What was booked for an attempt is not there. It is returned, and does not count as a try."""


class BookedProcesses:
    """Has what the worker knows about its machine."""

    def __init__(
        self, gpus: GpuInventory | None = None, check: Callable[[], Awaitable[None]] | None = None
    ) -> None:
        """`check` brings `gpus` up to date."""
        self._gpus, self._check = gpus, check

    async def check_gpus(self, invocation: Invocation | None) -> None:
        """Precedes `complete`. If CUDA doesn't work, most programs silently use the processor."""
        if invocation is not None and invocation.gpus and self._check is not None:
            await self._check()

    def complete(self, process: Process, task: Task, invocation: Invocation) -> Process:
        """Returns the process to launch. Raises TaskFailure if the task is to blame,
        CannotStartHere, and OSError if this machine cannot prepare any attempt now."""
        # The task's `env` overrides `defaults`, but not `fixed`. Both override the worker's.
        defaults: dict[str, str] = {}
        fixed: dict[str, str] = {}
        defaults |= thread_variables(task, len(invocation.gpus)) | share_variables(task)
        if "XLA_CLIENT_MEM_FRACTION" in process.env or "XLA_CLIENT_MEM_FRACTION" in task.env:
            defaults.pop("XLA_PYTHON_CLIENT_MEM_FRACTION", None)  # JAX refuses to have both.
        if invocation.gpus and self._gpus is not None:
            if fault := self._gpus.fault_of(invocation.gpus):
                raise CannotStartHere(fault)
            fixed |= self._gpus.variables(invocation.gpus)
        if members := invocation.members:
            if why := refuse_port(invocation):
                raise CannotStartHere(why)
            fixed |= own_variables(members, invocation.rank)
            if task.engine is None:  # An engine gives its executors their own ranks.
                gpus, is_gang = len(invocation.gpus), task.nodes > 1
                defaults |= framework_variables(
                    members, invocation.rank, gpus, task.grace, is_gang=is_gang
                )
            defaults |= proxy_variables(invocation, process.env)
            # Whoever has set these for the worker knows its network.
            interface = interface_variables(invocation)
            defaults |= {name: text for name, text in interface.items() if name not in process.env}
        defaults = {name: text for name, text in defaults.items() if name not in task.env}
        return replace(process, env={**process.env, **defaults, **fixed})
