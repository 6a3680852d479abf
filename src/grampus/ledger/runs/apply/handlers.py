"""The handlers of workflows, runs and workers. Other subjects wrap and replace
them: `tests/scenarios/ledger/handlers.txt` shows all that each command does.

A handler first checks everything that could refuse the command, and writes afterwards, so that a
refusal changes nothing. Any exception ends the process.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from grampus.ledger.runs.apply import (
    attempts,
    control,
    leases,
    looks,
    parts,
    runs,
    task_control,
    worker_sessions,
)
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.work import decisions, map_handlers, sub_runs, waits
from grampus.ledger.runs.apply.workflows import schedules, trials, workflows
from grampus.ledger.runs.commands import (
    ApplyWorkflow,
    ApplyWorkflow2,
    BeginLeadership,
    CancelRun,
    DeclareLost,
    DeleteRun,
    DeleteWorkflow,
    DrainWorker,
    EndWorkerSession,
    ExpireRun,
    FireTick,
    GrantLeases,
    LoseAttempts,
    MarkWorkerSilent,
    OpenWorkerSession,
    OpenWorkerSession2,
    PauseRun,
    PauseSchedule,
    PauseWorkflow,
    PlanSchedule,
    ReportAttempt,
    ResumeRun,
    Retain,
    RetryRun,
    SkipTicks,
    StartAttempts,
    SubmitRun,
    SubmitTrial,
)
from grampus.ledger.runs.flow_commands import (
    AddItems,
    AddSelectors,
    CancelTask,
    CollectMap,
    DecideTasks,
    DecideWaits,
    EndCleanup,
    ExpireLooks,
    ExpireSubRun,
    FillMap,
    PassToSubRuns,
    SetTask,
    SubmitPart,
    TrimRun,
)

Handler = Callable[[RunTransaction, Any], object]

HANDLERS: dict[type[Any], Handler] = {
    ApplyWorkflow: workflows.apply_workflow,
    PauseWorkflow: workflows.pause_workflow,
    DeleteWorkflow: workflows.delete_workflow,
    SubmitRun: trials.submit_run,
    CancelRun: runs.cancel_run,
    DeleteRun: trials.delete_run,
    Retain: trials.retain,
    StartAttempts: attempts.start_attempts,
    ReportAttempt: attempts.report_attempt,
    OpenWorkerSession: worker_sessions.open_session,
    EndWorkerSession: worker_sessions.end_session,
    BeginLeadership: worker_sessions.begin_leadership,
    MarkWorkerSilent: worker_sessions.mark_worker_silent,
    LoseAttempts: worker_sessions.lose_attempts,
    DrainWorker: worker_sessions.drain_worker,
    PauseRun: control.pause_run,
    ResumeRun: control.resume_run,
    RetryRun: trials.retry_run,
    ExpireRun: control.expire_run,
    DeclareLost: control.declare_lost,
    PlanSchedule: schedules.plan_schedule,
    FireTick: trials.fire_tick,
    SkipTicks: schedules.skip_ticks,
    PauseSchedule: schedules.pause_schedule,
    ApplyWorkflow2: workflows.apply_workflow,
    SubmitTrial: trials.submit_trial,
    OpenWorkerSession2: worker_sessions.open_session,
    EndCleanup: runs.end_cleanup,
    DecideTasks: decisions.decide_tasks,
    AddItems: map_handlers.add_items,
    FillMap: map_handlers.fill,
    CollectMap: map_handlers.collect,
    DecideWaits: waits.decide_waits,
    TrimRun: map_handlers.trim_run,
    ExpireLooks: looks.expire_looks,
    PassToSubRuns: sub_runs.pass_to_sub_runs,
    ExpireSubRun: sub_runs.expire_sub_run,
    CancelTask: task_control.cancel_task,
    SetTask: task_control.set_task,
    SubmitPart: parts.submit_part,
    GrantLeases: leases.grant_leases,
    AddSelectors: decisions.add_selectors,
}
