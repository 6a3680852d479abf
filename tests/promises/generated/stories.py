"""What users do with each subject. `moves` returns the moves of a story with their weights."""

from itertools import cycle, product

from grampus.domain.flow.calls import TIMER, Call, Changes, NewCall
from grampus.domain.run import TaskState
from grampus.ledger.backfills import commands as b
from grampus.ledger.backfills.queries import running_backfills
from grampus.ledger.calls.commands import AddCalls, EndTimers, ParkDriver
from grampus.ledger.runs import commands as c
from grampus.ledger.runs import flow_commands as f
from grampus.ledger.services import commands as s
from grampus.ledger.services.queries.requests import list_retiring
from grampus.scheduler.starts.backfill_planner import BackfillPlanner
from tests.promises.generated import definitions
from tests.promises.generated.cluster import Cluster
from tests.promises.generated.definitions import MINUTE, OVERLAPS, valid

_RECENT = "SELECT id, workflow, tick FROM run WHERE ended IS NOT NULL ORDER BY ended DESC LIMIT 4"


class Graphs(Cluster):
    """Runs with maps, sub-runs, cleanups and rules, which are retried, edited and deleted."""

    def moves(self):
        return {
            self.start_attempt: 60,
            self.end_attempt: 50,
            self.do_work: 50,
            self.pass_to_sub_runs: 20,
            self.submit: 8,
            self.retry: 8,
            self.publish: 5,
            self.rerun: 3,
            self.steer: 3,
            self.resume: 3,
            self.edit: 3,
            self.try_out: 1,
            self.delete: 1,
            self.expire_run: 1,
            self.expire_sub_run: 1,
            self.disturb_worker: 0.5,
            self.change_leader: 0.3,
        }

    def definition(self):
        name = self.one_of("child", "top", "top") if self.queries.workflow("child") else "child"
        return valid(lambda: definitions.graph(self.rng, name), self.version)

    def publish(self):
        self.do(c.ApplyWorkflow2, *self.packed(self.definition()))

    def _request(self, tick):
        return self.params(), "request", self.rng.randint(-1, 1), tick

    def submit(self):
        workflow = self.pick("SELECT name, version FROM workflow WHERE version > 0")
        self.do(c.SubmitRun, self.new_id(), *workflow, *self._request(self.now))

    def try_out(self):
        trial = self.packed(self.definition())
        self.do(c.SubmitTrial, self.new_id(), *trial, *self._request(self.now))

    def _label(self, run):
        task = self.one_of(*self.graph_of(run).tasks)
        has_elements = task.map or task.dynamic == "called"
        return f"{task.name}.0" if has_elements and self.chance(0.4) else task.name

    def _selection(self, run):
        label = self._label(run)
        if self.version < 10:
            return label
        rest = "", "", ",+unfinished", ",+keep", f",{self._label(run)}", "/a"
        return label + self.one_of(*rest)

    def retry(self):
        run, *_ = self.pick(_RECENT)
        has_failed = self.queries.run(run).state != "SUCCEEDED"
        selection = "" if has_failed and self.chance(0.7) else self._selection(run)
        self.do(c.RetryRun, run, selection, "ann")

    def rerun(self):
        source, workflow, tick = self.pick(_RECENT)
        new = self.new_id(), workflow, self.version_of(workflow), *self._request(tick)
        self.do(f.SubmitPart, *new, source, self._selection(source))

    def steer(self):
        (run,) = self.pick("SELECT id FROM run WHERE ended IS NULL")
        if self.chance(0.3):
            self.do(f.CancelTask, run, self._label(run), "ann")
        else:
            self.do(self.one_of(c.PauseRun, c.CancelRun, c.CancelRun, f.EndCleanup), run, "ann")

    def resume(self):
        self.do(c.ResumeRun, *self.pick("SELECT id FROM run WHERE state = 'PAUSED'"), "ann")

    def edit(self):
        (run,) = self.pick("SELECT id FROM run ORDER BY seq DESC LIMIT 5")
        state = self.one_of(TaskState.SUCCEEDED, TaskState.SKIPPED, TaskState.FAILED)
        output = self.output() if state == TaskState.SUCCEEDED else None
        self.do(f.SetTask, run, self._label(run), state, output, "ann")

    def delete(self):
        run, *_ = self.pick(_RECENT)
        self.do(f.TrimRun, run, 100)
        self.do(c.DeleteRun, run)
        self.do(c.Retain, self.now - 3 * MINUTE, 20)


class Schedules(Graphs):
    """Ticks that are on time or late, under each pair of `overlap` and `missed` in turn."""

    def __init__(self, version, seed):
        super().__init__(version, seed)
        self._options = cycle(product(("all", "latest", "none"), (*OVERLAPS, "latest")))

    def moves(self):
        return super().moves() | {self.tick: 50, self.pause: 3, self.submit: 2, self.try_out: 0}

    def definition(self):
        return valid(lambda: definitions.scheduled(self.rng, *next(self._options)), self.version)

    def tick(self):
        name, version, tick, since, paused = self.pick(
            "SELECT workflow, version, next_tick, since, paused FROM schedule"
        )
        schedule = self.epoch, name, version
        if since is not None:
            self.do(c.PlanSchedule, *schedule, (since // MINUTE + 1) * MINUTE)
            return
        if self.now < tick:
            self.now = tick + self.one_of(0, 0, 5 * MINUTE)
        if paused or self.chance(0.1):
            reason = "paused" if paused else "missed"
            self.do(c.SkipTicks, *schedule, tick, tick, 1, tick + MINUTE, reason)
        else:
            params, reason = (None, "bad params") if self.chance(0.05) else (self.params(), "")
            self.do(c.FireTick, *schedule, tick, tick + MINUTE, self.new_id(), params, reason)

    def pause(self):
        self.do(c.PauseSchedule, "load", self.chance(0.2), "ann")


class Backfills(Schedules):
    """Backfills and repairs of the same few ticks, beside the schedule."""

    def moves(self):
        own = {self.backfill: 5, self.fire: 40, self.steer_backfill: 5}
        return super().moves() | own | {self.tick: 4, self.publish: 2, self.delete: 0.2}

    def backfill(self):
        ticks = self.rng.randint(1, 4)
        first = 1_800_000_000_000 - self.rng.randint(4, 7) * MINUTE
        what = f"bf-{self.new_id()}", "load", "load", self.version_of("load"), b"{}"
        dates = self.one_of("missing", "failed", "all"), first, first + (ticks - 1) * MINUTE, ticks
        fields = *what, *dates, self.rng.randint(1, 3), self.rng.randint(1, 3), "ann"
        if self.chance(0.5):
            tasks, without_run = self.one_of("a", "+unfinished"), self.one_of("stop", "skip", "run")
            self.do(b.StartRepair, *fields, tasks, self.chance(0.3), without_run)
        else:
            self.do(self.one_of(b.StartBackfill, b.StartReverseBackfill), *fields)

    def fire(self):
        backfill = self.one_of(*running_backfills(self.queries))
        for each in BackfillPlanner().next_commands(self.queries, self.now, self.epoch, backfill):
            self.apply(c.encode_command(each))

    def steer_backfill(self):
        backfill, state = self.pick("SELECT id, state FROM backfill WHERE state != 'SUCCEEDED'")
        actions = {"RUNNING": ["pause", "cancel"], "PAUSED": ["resume", "cancel"]}
        self.do(b.SteerBackfill, backfill, self.one_of("retry", *actions.get(state, [])), "ann")


class Calls(Graphs):
    """Dynamic runs that call tasks, sleep, are suspended, and are rerun."""

    def moves(self):
        own = {self.call: 30, self.end_call: 50, self.park: 4, self.end_timers: 3}
        return super().moves() | own | {self.end_attempt: 20, self.submit: 3, self.publish: 2}

    def definition(self):
        return definitions.dynamic(self.rng, "top")

    def _driver(self):
        """Returns its run, its token, and the numbers of its calls and of their outcomes."""
        run, token = self.pick("SELECT run, token FROM attempt WHERE ended IS NULL AND task = 0")
        counts = self.pick("SELECT count(*), count(end_order) FROM call WHERE run = ?", run)
        return run, token, *counts

    def call(self):
        run, token, made, ended = self._driver()
        name, digest = self.one_of("a", "a", "b", "b", TIMER), self.one_of("x", "y", "z")
        inputs = (self.rng.randrange(made),) if made and name != TIMER and self.chance(0.3) else ()
        delay = 5_000 if name == TIMER else 0
        new = NewCall(Call(name, digest, ended), data=b"{}", inputs=inputs, delay=delay)
        cancels = (made - 1,) if made and self.chance(0.1) else ()
        failed_at = self.rng.randrange(made) if made and self.chance(0.1) else None
        self.do(AddCalls, run, token, Changes(made, (new,), cancels, failed_at))

    def end_call(self):
        self.end_attempt("task != 0")

    def park(self):
        run, token, _, ended = self._driver()
        self.do(ParkDriver, run, token, ended, self.one_of("", "", "a clock"), self.chance(0.8))

    def end_timers(self):
        self.do(EndTimers)


class Services(Cluster):
    """A service that is updated, scaled and rolled back while its replicas come and go."""

    def moves(self):
        return {
            self.start_attempt: 40,
            self.stop_replica: 40,
            self.retire: 30,
            self.report_health: 25,
            self.control_update: 20,
            self.publish: 4,
            self.scale: 2,
            self.judge: 2,
            self.steer: 2,
            self.end_attempt: 2,
            self.disturb_worker: 1,
        }

    def publish(self):
        service = valid(lambda: definitions.service(self.rng, "web"), self.version)
        self.do(s.ApplyService, *self.packed(service), self.one_of(None, 1, 2), "ann")

    def stop_replica(self):
        self.end_attempt("run IN (SELECT id FROM run WHERE state = 'CANCELLING')")

    def retire(self):
        replica = self.one_of(*list_retiring(self.queries))
        self.do(s.RetireReplica, "web", replica.run, replica.since)

    def report_health(self):
        attempt = self.pick("SELECT session, n FROM attempt WHERE ended IS NULL")
        self.do(s.ReportHealth, *attempt, len(self.entries), self.chance(0.9), 20_000, "h:1", "")

    def control_update(self):
        update = self.pick("SELECT version, step, step_since FROM service WHERE step > 0")
        action = self.one_of("continue", "continue", "finish", "pause", "resume", "reject", "retry")
        self.do(s.ControlUpdate, "web", *update, action, "its gates", "ann")

    def scale(self):
        self.do(self.one_of(s.ScaleService, s.FollowLoad), "web", self.rng.randint(0, 3), "ann")
        self.do(s.SpreadReplicas)

    def judge(self):
        (live,) = self.pick("SELECT live FROM service")
        self.do(s.ReportErrors, "web", live, self.one_of("", "all failed"))
        self.do(s.EndProbation, "web", live, self.chance(0.5), "its gates")
        self.do(s.MarkEmbeddings, "web", live, self.chance(0.5))

    def steer(self):
        rare = self.one_of(s.StopService, s.DeleteService, s.RenewServiceToken)
        self.do(self.one_of(s.RestartService, s.RollBackService, rare), "web", "ann")
