"""Runs the real driver against a real ledger and scheduler. Calls end in a random order."""

import random
from collections import Counter

from msgspec.structs import replace

from grampus.domain.definition.version import DEFINITIONS_VERSION
from grampus.domain.run import AttemptState, Value
from grampus.ledger.calls.commands import AddCalls
from grampus.ledger.calls.queries import read_arguments, read_page
from grampus.ledger.runs.commands import BeginLeadership, Refusal, ReportAttempt
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.scheduler.core.inputs import WorkerConnected
from grampus.scheduler.core.scheduler import Scheduler
from grampus.scheduler.state_loader import StateLoader
from grampus.sdk.dynamic.execution import execute
from grampus.sdk.dynamic.futures import Cancelled
from grampus.sdk.dynamic.replay import Halt
from grampus.tasks.dynamic.arguments import OwnFolders, decode_arguments
from grampus.tasks.dynamic.exceptions import describe_exception
from grampus.tasks.failure import one_line
from grampus.tasks.values.encoding import decode, encode
from tests.support.simulators.node.open_maps import check_histories
from tests.support.worlds.family import Family


class Killed(Halt):
    """Like a kill, it lets the function make no further call."""


class DynamicWorld(Family):
    """Has the run `top`, and is the `History` of its driver."""

    folders = OwnFolders()
    runs_batches = True

    def __init__(self, flow, *others, seed=0):
        self.traced, self.rng = flow.trace(), random.Random(seed)
        assert not self.traced.problems
        super().__init__(*(each.trace().workflow for each in (*others, flow)), slots=4)
        #: The arguments of the calls that have run, and what happens before each exchange.
        self.ran, self.script, self.exchanges = Counter(), {}, 0
        self.submit(flow.name)

    def do(self, command):
        (answer,) = self.propose(replace(command, at=self.now))
        self.turn()
        check_histories(self.ledger.database)
        return answer.reason if isinstance(answer, Refusal) else answer

    def change_leader(self):
        (epoch,) = self.propose(BeginLeadership(self.now, "n1", 1))
        self.scheduler = Scheduler(epoch)
        loaded = StateLoader(self.ledger.database, GraphCache()).load_state()
        self.pending = [loaded, WorkerConnected(self.session, definitions=DEFINITIONS_VERSION)]
        self.turn()

    def driver(self, run="top"):
        return next(each for each in self.attempts.values() if (each.run, each.index) == (run, 0))

    def add(self, changes, run="top"):
        return self.do(AddCalls(0, run, self.driver(run).token, changes))

    def kill(self):
        raise Killed

    def drive(self):
        """Runs the function, again after each kill. Returns its result or its exception."""
        task = self.traced.workflow.tasks[0]
        while True:
            try:
                function = self.traced.functions[task.name]
                result = execute(function, {}, task.action.args["tasks"], self, print)
            except Killed:
                self._end(self.driver(), AttemptState.LOST)
            except (Exception, Cancelled) as error:
                self._end(self.driver(), AttemptState.FAILED, error=one_line(error))
                return error
            else:
                self._end(self.driver(), AttemptState.SUCCEEDED)
                return result

    def exchange(self, request):
        assert isinstance(self.add(request.changes), tuple)
        self.exchanges += 1
        self.script.get(self.exchanges, lambda: None)()
        for _ in range(100):
            self.add(request.changes)  # As after a reply that was lost.
            known = request.known_calls, request.known_outcomes
            page = read_page(self.queries(), "top", self.driver().token, *known)
            if page.outcomes or not request.waits:
                return page
            live = [each for each in self.attempts.values() if each.index]
            for attempt in self.rng.sample(live, min(len(live), self.rng.randint(1, 2))):
                self._run(attempt)
            self.now = self.now if live else page.due
        raise AssertionError("no outcome arrives")

    def _run(self, attempt):
        queries, name = self.queries(), self.traced.workflow.name
        given = read_arguments(queries, "top", attempt.index)
        inputs = [decode(each.encoding, each.data) for each in given.inputs]
        args, _ = decode_arguments(lambda: decode(given.encoding, given.data), inputs)
        self.ran[args[0]] += 1
        try:
            result = self.traced.functions[queries.graph(name, 1).task(attempt.index).name](*args)
        except ValueError as error:
            self._end(attempt, AttemptState.FAILED, describe_exception(error, {}))
        else:
            self._end(attempt, AttemptState.SUCCEEDED, result)

    def _end(self, attempt, state, value=None, error=""):
        key, (encoding, data) = (attempt.session, attempt.n), encode(value)
        del self.attempts[key]
        output = Value(encoding, data, None, len(data))
        self.do(ReportAttempt(0, *key, state, self.now, 1, error, (), output, 0, 0))

    def load(self, outcome):
        return decode(outcome.value.encoding, outcome.value.data)

    def on_halt(self, halt):
        pass
