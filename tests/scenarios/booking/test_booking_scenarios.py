"""Runs the recorded scenarios of booked tasks beside this file, on the real ledger and scheduler.
The lines above `----` are executed, and the lines below it are the expected result.

    worker w1 [gpus=8] [type=H100] [slots=16] [memory=64] [cpu=16] [label=zone:a] [folder=nfs]
        [address=127.0.0.1] [machine=m1] [uuids=w0] [unoffered=2]
    run r1: OPTIONS OF ITS TASK, AS YAML | service web: OPTIONS | apply x: OPTIONS
    end r1 [ok | failed | memory | cancelled] [on w1] | cancel r1 | explain r1 | queue
    wait 10s | leader | gone w1 | back w1 | drain w1 | gpu w1 0 broken | environment w1 ready

`pytest tests/scenarios --rewrite` records the present results. Review their diff.
"""

from pathlib import Path

import pytest
from msgspec.structs import replace

from grampus.domain.definition.version import DEFINITIONS_VERSION
from grampus.domain.resources.needs import needs_of
from grampus.domain.resources.room import Wish
from grampus.domain.run import AttemptState
from grampus.domain.scalars.duration import parse_duration
from grampus.domain.training.booking import Gpu
from grampus.ledger.bookings.commands import ReportAttempt2
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.pools.commands import SetPool
from grampus.ledger.runs import events
from grampus.ledger.runs.commands import (
    ApplyWorkflow2,
    BeginLeadership,
    CancelRun,
    DrainWorker,
    OpenWorkerSession2,
    Refusal,
    SubmitRun,
    pack_definition,
)
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.services.commands import ApplyService
from grampus.ledger.versions import newest
from grampus.scheduler.core.decisions import RequestEnvironment
from grampus.scheduler.core.inputs import (
    EnvironmentsReported,
    GpusReported,
    Offer,
    WorkerConnected,
    WorkerGone,
)
from grampus.scheduler.core.scheduler import Scheduler
from grampus.scheduler.core.waiting_reasons.explain import explain
from grampus.scheduler.core.waiting_reasons.overview import check_wishes, describe_room
from grampus.scheduler.state_loader import StateLoader
from grampus.sdk.loading.yaml.file import read_yaml
from tests.support.worlds.world import World

FILES = sorted(Path(__file__).parent.glob("*.txt"))
GIB = 1 << 30
STATES = {"ok": AttemptState.SUCCEEDED, "cancelled": AttemptState.CANCELLED}


class Stage(World):
    def __init__(self):
        self.lines, self.workers, self.replicas = [], {}, {}
        self.environment = ""
        super().__init__()
        self.propose(RaiseVersion(self.now, newest()))

    def worker(self, slots):
        """A scenario starts without workers."""

    def propose(self, *commands):
        answers = super().propose(*commands)
        self.lines += [f"refused: {each.reason}" for each in answers if isinstance(each, Refusal)]
        for event in self.events:
            match event:
                case events.RunSubmitted() if event.run != event.workflow:
                    self.replicas[event.run] = event.workflow
                case events.TaskReady() if event.environment:
                    self.environment = event.environment
                case events.AttemptStarted():
                    gpus = event.booking.gpus if event.booking else ()
                    numbers = ",".join(uuid.partition(":")[2] for uuid in gpus)
                    with_gpus = f" with GPU {numbers}" if gpus else ""
                    self.lines.append(f"{event.run} starts on {event.worker}{with_gpus}")
                case events.AttemptStopping():
                    self.lines.append(f"{event.run}/{event.task} has to end: {event.reason}")
        return answers

    def carry_out(self, messages):
        for message in messages:
            if isinstance(message, RequestEnvironment):
                name = self.scheduler.workers[message.session].name
                self.lines.append(f"{name} makes the environment of {message.run}")

    def do(self, line):
        head, _, text = line.partition(": ")
        verb, *words = head.split()
        getattr(self, f"do_{verb}")(*words, **({"text": text} if text else {}))
        self.turn()

    def do_worker(self, name, *words):
        has = dict(word.split("=") for word in words)
        opening = OpenWorkerSession2(
            self.now, name, name, name, "b", True, "default", int(has.get("slots", 16)),
            leased=True, endpoints=10, memory=int(has.get("memory", 64)) * GIB,
            processors=int(has.get("cpu", 16)) * 1000,
        )  # fmt: skip
        (session,) = self.propose(opening)
        offer = Offer(
            dict([has["label"].split(":")] if "label" in has else []), has.get("machine", name),
            has.get("address", f"{name}.example"), has.get("folder", name),
        )  # fmt: skip
        kind, owner = f"NVIDIA {has.get('type', 'H100')}", has.get("uuids", name)
        gpus = tuple(Gpu(f"{owner}:{n}", n, kind, 80 * GIB) for n in range(int(has.get("gpus", 0))))
        self.workers[name] = [
            opening,
            WorkerConnected(session, definitions=DEFINITIONS_VERSION, offer=offer),
            GpusReported(session, gpus, int(has.get("unoffered", 0))),
        ]
        self.pending += [*self.workers[name][1:], EnvironmentsReported(session, {}, {})]

    def do_back(self, *names):
        for name in names:
            self.propose(self.workers[name][0])
            self.pending += self.workers[name][1:]

    def do_gone(self, name):
        self.pending.append(WorkerGone(self.workers[name][1].session))

    def do_gpu(self, name, number, state):
        report = self.workers[name][2]
        changed = {"state": state, "problem": "it fell off the bus"}
        gpus = (replace(g, **changed) if g.index == int(number) else g for g in report.gpus)
        self.workers[name][2] = replace(report, gpus=tuple(gpus))
        self.pending.append(self.workers[name][2])

    def do_environment(self, name, state):
        session = self.workers[name][1].session
        self.pending.append(EnvironmentsReported(session, {self.environment: state}, {}))

    def do_drain(self, name):
        self.propose(DrainWorker(self.now, name, True, "ann"))

    def do_pool(self, name, places):
        self.propose(SetPool(self.now, name, int(places), "ann"))

    def do_run(self, *names, text=""):
        for name in names:
            self.now += 1
            packed = pack_definition(read(task_file(name, text)).content())
            self.propose(ApplyWorkflow2(self.now, name, newest(), packed))
            self.propose(SubmitRun(self.now, name, name, 1, b"{}", name, 0, self.now))

    def do_service(self, name, text):
        packed = pack_definition(read(f"{{service: {name}, shell: serve, {text}}}").content())
        self.propose(ApplyService(self.now, name, newest(), packed, 1, "ann"))

    def do_apply(self, name, text):
        (task,) = read(task_file(name, text)).tasks
        wish = Wish(task.group, task.slots, False, needs_of(task))
        self.lines.append(check_wishes(self.scheduler, [wish]).problems[0] or "no note")

    def run_of(self, name):
        return {service: run for run, service in self.replicas.items()}.get(name, name)

    def do_end(self, name, how="ok", _on="on", worker=None):
        attempts = list(self.scheduler.attempts_of(self.run_of(name)))
        assert attempts, f"{name} does not run"
        for each in attempts:
            if worker in (None, self.scheduler.workers[each.session].name):
                report = ReportAttempt2(
                    self.now, each.session, each.n, STATES.get(how, AttemptState.FAILED), self.now,
                    int(how != "ok"), "", (), None, 0, 0, cause="memory" if how == "memory" else "",
                )  # fmt: skip
                self.propose(report)

    def do_cancel(self, name):
        self.propose(CancelRun(self.now, name, "ann"))

    def do_wait(self, duration):
        self.now += parse_duration(duration)

    def do_leader(self):
        (epoch,) = self.propose(BeginLeadership(self.now, "n2", 1))
        self.scheduler = Scheduler(epoch)
        self.pending = [StateLoader(self.ledger.database, GraphCache()).load_state()]

    def do_explain(self, name):
        status = self.queries().run_status(self.run_of(name), None)
        for task in explain(self.scheduler, status, self.now).tasks:
            for reason in task.reasons:
                self.lines.append(f"{reason.code}: {reason.text}")
                if reason.code == "no-room" and reason.names:
                    self.lines.append(f"  names: {' '.join(reason.names)}")

    def do_queue(self):
        for each in describe_room(self.scheduler, {}, {}).queue:
            reserved = f", reserved on {' '.join(each.reserved)}" if each.reserved else ""
            self.lines.append(f"{each.run} waits for {each.needs}{reserved}")


def task_file(name, options):
    return f"workflow: {name}\ntasks:\n  t: {{shell: train, {options}}}"


def read(text):
    (declared,), problems = read_yaml(text, "scenario.yaml")
    assert not problems
    return declared.workflow


def play(text):
    """Returns the scenarios with the actual results in place of the expected ones. A line `====`
    begins another one, with a new cluster."""
    played = []
    for scenario in text.split("\n====\n"):
        stage, blocks = Stage(), []
        for block in scenario.strip().split("\n\n"):
            above, stage.lines = block.split("\n----")[0], []
            for line in above.splitlines():
                if not line.startswith("#"):
                    stage.do(line)
            blocks.append("\n".join([above, "----", *stage.lines]))
            for run, service in stage.replicas.items():
                blocks[-1] = blocks[-1].replace(run, service)
        played.append("\n\n".join(blocks) + "\n")
    return "\n====\n".join(played)


@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
def test_transcript(path, request):
    played = play(path.read_text())
    if request.config.getoption("--rewrite", False):
        path.write_text(played)
    assert played == path.read_text()
