"""Simulation of one node, with faults that are chosen by a seed.

During the first phase, a user sends requests while processes, power and connections fail. Then the
faults end, and within a limit of virtual time every run must reach a final state. `NodeInvariants`
are checked at every event.

`python -m tests.support.simulators.node.simulation --seed N` runs one seed.
"""

from __future__ import annotations

import os
import random
import sys
from pathlib import Path

from grampus.ledger.versions import newest
from tests.support.simulators.node.invariants.deadlines import check_deadlines
from tests.support.simulators.node.invariants.node import (
    NodeInvariants,
    at_rest,
    check_end,
    equal_to_replay,
)
from tests.support.simulators.node.machine import Machine
from tests.support.simulators.node.processes import SimServer, SimWorker, simulated
from tests.support.simulators.node.replicated_log import Disk
from tests.support.simulators.node.user import User
from tests.support.simulators.world.seed_runner import Outcome, play, report
from tests.support.simulators.world.versions import initial_version
from tests.support.simulators.world.world import ProcessLoop, World

MODULE = "tests.support.simulators.node.simulation"
#: Duration of the faults, and of the phase in which everything must finish, in virtual seconds.
FAULT_PERIOD_S, RECOVERY_TIMEOUT_S = 40.0, 900.0
#: - node, server, worker, warden, both: SIGKILL of server and worker, of one, of the warden,
#:   or of all three. reboot: power cut. away: the machine is off for POWER_OFF_MS.
#: - stop, leave: SIGTERM, which ends the attempts or leaves them to the warden.
#: - hold: stops a process for some time, as SIGSTOP does. break: resets a connection.
#: - overload, depose: the log refuses proposals, or another server leads for some time.
#: - clock, clock-at-start: the wall clock is set while the node runs, or before it starts again.
FAULT_KINDS = (
    "break", "node", "server", "worker", "warden", "both", "reboot", "stop", "leave", "hold",
    "overload", "depose", "clock", "clock-at-start", "away",
)  # fmt: skip
_DAY = 86_400_000
#: Share of the nodes with the oldest apply version that are upgraded. The others keep it.
UPGRADE_SHARE = 0.3
#: Errors of the wall clock in ms. None is between a few minutes and a day, because after a boot
#: nothing reveals a clock that is less than a day ahead.
CLOCK_ERRORS_MS = (-10 * _DAY, -60_000, 0, 60_000, 240_000, 3 * _DAY, 365 * _DAY)
#: How long a machine is switched off, in ms. This is longer than finished runs are kept.
POWER_OFF_MS = 5 * _DAY


class SimNode:
    """A machine with a server and a worker, in one process or two, and a user."""

    def __init__(self, seed: int, folder: Path) -> None:
        self.world = World(seed)
        self.invariants = NodeInvariants(self.world)
        self.folder = folder
        self.machine = Machine(self.world, self.invariants, folder / "worker")
        self.disk = Disk(self.world, self.invariants)
        self.disk.program_version = initial_version(seed)
        self.user = User(self.world, self._leading_server, self.invariants.live_attempts)
        self.invariants.delete_requested = self.user.delete_requested
        #: Whether server and worker are one process, as in `grampus up`.
        self._is_one_process = self.world.rng.random() < 0.6
        self._server: SimServer | None = None
        self._worker: SimWorker | None = None
        self._is_stopping = False

    def run(self) -> None:
        """Runs the simulation to its end. Raises the first violation or error."""
        world = self.world
        with simulated(world, lambda: self.machine, self.invariants):
            try:
                self._start_server()
                self._start_worker()
                self._schedule_requests_and_faults()
                world.run(FAULT_PERIOD_S)
                world.record("no more faults")
                self._end_faults()
                world.run(FAULT_PERIOD_S + RECOVERY_TIMEOUT_S, lambda: not self._find_unfinished())
                self._check_end()
            finally:
                world.close()

    # -- processes --------------------------------------------------------------------------------

    def _leading_server(self) -> SimServer | None:
        """Returns the server if it leads, else None."""
        server = self._server
        return server if server is not None and server.leading.is_set() else None

    def _start_server(self) -> None:
        if self._server is not None:
            return
        self.world.record("server starts")
        loop = self.world.start_process("server")
        self._server = SimServer(loop, self.disk, self.folder, self.machine.boot_id())
        loop.start_task(self._server.run())

    def _start_worker(self) -> None:
        if self._worker is not None:
            return
        if self._is_one_process and self._server is None:
            return
        self.world.record("worker starts")
        loop = (
            self._server.loop
            if self._is_one_process and self._server
            else self.world.start_process("worker")
        )
        self._worker = SimWorker(loop, self.folder)
        loop.start_task(self._worker.run())

    def _start_soon(self) -> None:
        self.world.call_after(self.world.rng.choice([0.01, 0.5, 3.0, 8.0]), self._start_both)

    def _start_both(self) -> None:
        self._start_server()
        self._start_worker()

    def _kill(self, server: bool, worker: bool, power: bool = False) -> None:
        """Kills the server, the worker or both, with `power` by a power cut. They start again
        later."""
        if self._is_one_process:
            server = worker = server or worker
        dead: list[ProcessLoop] = []
        if server and self._server is not None:
            dead.append(self._server.loop)
            self._server = None
        if worker and self._worker is not None:
            dead.append(self._worker.loop)
            self._worker = None
        for loop in dead:
            self.world.kill(loop)
        self._is_stopping = False
        if server:
            self.disk.crash(power)
        self._start_soon()

    # -- faults and users -------------------------------------------------------------------------

    def _schedule_requests_and_faults(self) -> None:
        world = self.world
        # The plan has its own random generator. So it stays the same for a seed when the node draws
        # more or fewer random numbers.
        rng = random.Random(f"plan {world.seed}")
        self.user.schedules = rng.random() < 0.5
        kinds = ["apply", "submit", "submit", "submit", "cancel", "delete", "pause-workflow"]
        if self.user.schedules:
            kinds += ["pause-schedule", "apply"]
        kinds += ["pause", "resume", "retry", "declare-lost"]
        world.message_fault_rate = rng.choice([0.0, 0.0, 0.05, 0.3])
        at = 0.5
        for _ in range(rng.randint(4, 30)):
            world.call_after(at, lambda: self.user.send_random_request(kinds))
            at += rng.uniform(0, FAULT_PERIOD_S / 25)
        fault_kinds = rng.sample(FAULT_KINDS, rng.randint(1, 4))
        at = rng.uniform(1, 10)
        for _ in range(rng.randint(0, 15)):
            kind = rng.choice(fault_kinds)
            world.call_after(at, lambda kind=kind: self.inject(kind))  # type: ignore[misc]
            # Some faults follow immediately, while the node still recovers from the previous one.
            at += rng.uniform(0, rng.choice([0.01, 0.5, 8.0]))
            if at >= FAULT_PERIOD_S:
                break
        self._schedule_newer_features(random.Random(f"trials {world.seed}"))

    def _schedule_newer_features(self, rng: random.Random) -> None:
        """Plans the requests that need the newest apply version, and an old node's upgrade."""
        if self.disk.program_version != newest():
            if rng.random() >= UPGRADE_SHARE:
                return
            self.world.call_after(rng.uniform(0, FAULT_PERIOD_S / 2), self._upgrade)
        for _ in range(rng.randint(2, 12)):
            self.world.call_after(rng.uniform(1, FAULT_PERIOD_S), self._submit_trial)
        for _ in range(rng.randint(0, 3)):
            self.world.call_after(rng.uniform(1, FAULT_PERIOD_S), self._apply_deadline)
        flows = random.Random(f"flows {self.world.seed}")
        for _ in range(flows.randint(4, 24)):
            self.world.call_after(flows.uniform(1, FAULT_PERIOD_S), self._use_flows)

    def _upgrade(self) -> None:
        self.world.record("the newest version is installed")
        self.invariants.counts["upgraded"] += 1
        self.disk.program_version = newest()
        self._kill(True, True)

    def _submit_trial(self) -> None:
        """Sends a trial, which only the newest version supports."""
        if self.disk.ledger.apply_version == newest():
            self.invariants.counts["trials"] += 1
            self.user.submit_trial()

    def _apply_deadline(self) -> None:
        if self.disk.ledger.apply_version == newest():
            self.invariants.counts["deadlines"] += 1
            self.user.apply_deadline()

    def _use_flows(self) -> None:
        if self.disk.ledger.apply_version == newest():
            self.invariants.counts["flows"] += 1
            self.user.use_flows()

    def inject(self, kind: str) -> None:
        """Causes a fault of one of FAULT_KINDS."""
        world, rng = self.world, self.world.rng
        world.record(f"fault: {kind}")
        self.invariants.counts[f"fault {kind}"] += 1
        match kind:
            case "break":
                if world.connections:
                    rng.choice(world.connections).reset()
            case "node":
                self._kill(True, True)
            case "server":
                self._kill(True, False)
            case "worker":
                self._kill(False, True)
            case "warden":
                self._kill_warden()
            case "both":
                self._kill_warden()
                self._kill(True, True)
            case "reboot":
                self.machine.reboot()
                self._kill(True, True, power=True)
                self._truncate_randomly(self.folder / "worker" / "journal.db")
            case "clock":
                self._set_clock(rng.choice(CLOCK_ERRORS_MS))
            case "clock-at-start":
                if rng.random() < 0.5:
                    self.inject("reboot")
                else:
                    self._kill(True, True)
                self._set_clock(rng.choice(CLOCK_ERRORS_MS))
            case "away":
                self.inject("reboot")
                world.skip_time(POWER_OFF_MS)
                self._set_clock(rng.choice((0, world.clock_error)))
            case "stop":
                self._stop(leave=False)
            case "leave":
                self._stop(leave=True)
            case "overload":
                if self._server is not None:
                    self._server.overload(rng.uniform(0, 8))
            case "depose":
                if self._server is not None:
                    self._server.lose_leadership(rng.choice([0.0, 0.3, 2.0, 15.0]))
            case "hold":
                if world.loops:
                    rng.choice(world.loops).stopped_until = world.time + rng.choice(
                        [0.1, 2.0, 15.0]
                    )

    def _set_clock(self, off: int) -> None:
        """Sets the error of the wall clock in ms. A correct clock may be reported as synchronized
        by the kernel."""
        world = self.world
        world.record(f"the error of the wall clock is {off} ms")
        world.clock_error = off
        world.clock_is_synchronised = off == 0 and world.rng.random() < 0.5

    def _kill_warden(self) -> None:
        for warden in self.machine.wardens:
            warden.kill()

    def _truncate_randomly(self, path: Path) -> None:
        """Truncates a file that is never synced, as a power cut may do."""
        if path.exists():
            os.truncate(path, self.world.rng.randint(0, path.stat().st_size))

    def _stop(self, leave: bool) -> None:
        """Stops server and worker as SIGTERM does. The server admits no more commands, the worker
        ends its attempts or, with `leave`, leaves them to the warden, and then both exit."""
        server, worker = self._server, self._worker
        if self._is_stopping or worker is None or server is None or not self._is_one_process:
            return
        self._is_stopping = True
        server.stop_leadership()

        async def stop() -> None:
            if leave:
                worker.detach()
            else:
                await worker.stop(5_000)
            server.stop()
            self.world.record("stopped")
            self.world.call_after(0.5, lambda: self._stopped(server))

        server.loop.start_task(stop())

    def _stopped(self, server: SimServer) -> None:
        if self._server is server:
            self._kill(True, True)

    # -- the end ----------------------------------------------------------------------------------

    def _end_faults(self) -> None:
        """Ends all faults and lets every run finish."""
        self.world.message_fault_rate = 0.0
        self._set_clock(0)
        for loop in self.world.loops:
            loop.stopped_until = 0.0
        self.user.resume_all()
        self._keep_processes_running()

    def _keep_processes_running(self) -> None:
        if not self._is_stopping:
            self._start_both()
        self.world.call_after(10.0, self._keep_processes_running)

    def _find_unfinished(self) -> str:
        """Returns why the node has not reached its final state, or "" if it has."""
        if self._server is None or self._worker is None or self._is_stopping:
            return "a process does not run"
        if self.user.unanswered:
            return f"no answer to {', '.join(self.user.unanswered.values())}"
        if self.invariants.running:
            return f"processes of {sorted(self.invariants.running)} are left"
        if self.disk.ledger.applied_index < len(self.disk.entries):
            return "an entry of the log is not applied"
        return at_rest(self.disk.ledger)

    def _check_end(self) -> None:
        """Checks the final ledger against the answers that the user received, and against a replay
        of the log."""
        ledger = self.disk.ledger
        left = self._find_unfinished()
        assert not left, f"after {RECOVERY_TIMEOUT_S:g} s without faults: {left}"
        self.invariants.counts[f"ended at version {ledger.apply_version}"] += 1
        check_end(ledger)
        self.invariants.schedules.check_end(ledger)
        check_deadlines(ledger)
        states = dict(ledger.database.query("SELECT id, state FROM run ORDER BY seq"))
        for run in self.user.submitted:
            # `NodeInvariants` has checked that the deletion was allowed.
            gone = run in self.invariants.deleted_runs
            assert run in states or gone, f"{run} was confirmed, but is lost"
        for run in self.user.cancelled:
            assert states.get(run, "CANCELLED") == "CANCELLED", (
                f"{run} was cancelled, but is {states[run]}"
            )
        equal_to_replay(ledger, self.disk.entries)


def run_seed(seed: int) -> Outcome:
    """Runs one seed until it ends or fails."""
    return play(SimNode, seed)


if __name__ == "__main__":
    sys.exit(report(MODULE, __doc__, run_seed))
