"""Tells the scheduler who owns each run. Events do not say that, because the owner changes with
roles and quotas. Without users and quotas, nothing is read for a run."""

from __future__ import annotations

from grampus.domain.access.roles import EVERYTHING, Grant, Role, patterns_for
from grampus.domain.resources.quota import TeamRules
from grampus.ledger.access.events import AccessChanged
from grampus.ledger.access.rows import has_users
from grampus.ledger.isolation.events import IsolationChanged
from grampus.ledger.isolation.queries import read_mode, team_of_run
from grampus.ledger.quotas.events import QuotaChanged
from grampus.ledger.quotas.owners import read_owner
from grampus.ledger.quotas.queries import read_quotas
from grampus.ledger.reservations.events import ReservationChanged
from grampus.ledger.reservations.queries import read_reservations
from grampus.ledger.runs.events import RunFinished, TaskReady
from grampus.ledger.team_rows import author_patterns
from grampus.scheduler.core.inputs import (
    OwnerLoaded,
    RunLoaded,
    SchedulerInput,
    StateLoaded,
    StorageShort,
    TeamsLoaded,
)
from grampus.storage.sqlite import Database


class OwnerLoader:
    def __init__(self, db: Database) -> None:
        self._db = db
        self._rules = TeamRules()
        #: The unfinished runs of which the scheduler has had a task.
        self._runs: dict[str, None] = {}
        self._waiting = frozenset[str]()

    def with_owners(self, inputs: list[SchedulerInput]) -> list[SchedulerInput]:
        """Returns the inputs of a step, with those about owners in their places."""
        result: list[SchedulerInput] = []
        may_differ = has_new_teams = False
        for each in inputs:
            if type(each) is TaskReady or (type(each) is RunLoaded and each.ready):
                if each.run not in self._runs:
                    self._runs[each.run] = None
                    if self._rules.has_users or self._rules.quotas:
                        team = team_of_run(self._db, each.run)
                        result.append(OwnerLoaded(each.run, self._read_owner(each.run), team))
            elif type(each) is RunFinished:
                self._runs.pop(each.run, None)
            elif type(each) is StateLoaded:
                runs = [task.run for task in each.ready] + [attempt.run for attempt in each.live]
                self._runs, self._rules, may_differ = dict.fromkeys(runs), TeamRules(), True
                self._waiting = frozenset()
            elif type(each) in (AccessChanged, QuotaChanged, ReservationChanged):
                may_differ = True
            elif type(each) is IsolationChanged:
                may_differ = has_new_teams = True
            elif type(each) is StorageShort:
                self._waiting, may_differ, has_new_teams = each.teams, True, True
                continue
            result.append(each)
        if may_differ and ((rules := read_rules(self._db)) != self._rules or has_new_teams):
            self._rules = rules
            owners = {run: self._read_owner(run) for run in self._runs}
            isolated = {run: team for run in self._runs if (team := team_of_run(self._db, run))}
            result.append(
                TeamsLoaded(
                    rules.quotas, owners, isolated, rules.isolation, rules.reserved, self._waiting
                )
            )
        return result

    def _read_owner(self, run: str) -> str:
        row = self._db.one("SELECT workflow, version FROM run WHERE id = ?", (run,))
        return read_owner(self._db, self._rules, *row) if row else ""


def read_rules(db: Database) -> TeamRules:
    quotas = read_quotas(db)
    if not has_users(db):
        return TeamRules(quotas)
    grants = [Grant(Role.AUTHOR, each) for each in author_patterns(db) if each != EVERYTHING]
    mode = read_mode(db)
    reserved = frozenset(each.group for each in read_reservations(db) if mode == "required")
    return TeamRules(quotas, patterns_for(grants, Role.AUTHOR), True, mode, reserved)
