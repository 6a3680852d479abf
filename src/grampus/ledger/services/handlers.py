"""The handlers of services, and of the commands for models, which update services.

The handlers of runs and workers record which services they have changed. This module wraps those
that can change a service, so that it is reconciled within the same command. So the code for runs
does not depend on services, and other commands cost no more than without services.
"""

from __future__ import annotations

from typing import Any

from grampus.ledger.access.scopes import keep_scope
from grampus.ledger.bookings.commands import ReportAttempt2
from grampus.ledger.models.commands import (
    AddModelVersion,
    DeleteModel,
    DeleteModelAlias,
    DeleteModelVersion,
    RollBackModelAlias,
    SetModelAlias,
)
from grampus.ledger.run_inputs import after_deletion
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import (
    ApplyWorkflow,
    ApplyWorkflow2,
    CancelRun,
    DeclareLost,
    DeleteWorkflow,
    DrainWorker,
    EndWorkerSession,
    ExpireRun,
    LoseAttempts,
    MarkWorkerSilent,
    OpenWorkerSession,
    OpenWorkerSession2,
    PauseRun,
    PauseWorkflow,
    ReportAttempt,
    RetryRun,
    SubmitRun,
    SubmitTrial,
)
from grampus.ledger.runs.flow_commands import CancelTask, EndCleanup, SetTask, SubmitPart
from grampus.ledger.services import (
    apply,
    errors,
    exposure,
    findings,
    guards,
    health,
    model_handlers,
    preflight,
    rollback,
    spread,
)
from grampus.ledger.services.commands import (
    ApplyService,
    ControlUpdate,
    DeleteService,
    EndProbation,
    FollowLoad,
    MarkEmbeddings,
    RecordFindings,
    RenewServiceToken,
    RepeatSteps,
    ReportErrors,
    ReportHealth,
    RestartService,
    RetireReplica,
    RollBackService,
    ScaleService,
    SpreadReplicas,
    StopService,
)
from grampus.ledger.services.old_versions import forget_version
from grampus.ledger.services.reconcile import reconcile
from grampus.ledger.services.steps import repeat_steps
from grampus.ledger.subject import Subject, after, around


def reconcile_changed(tx: RunTransaction, command: Any, answer: object) -> None:
    while tx.changed_services:
        for name in reconcile(tx, command.at):
            model_handlers.follow_alias(tx, command.at, name)
    tx.long_starts.clear()


def control_update(tx: RunTransaction, command: ControlUpdate) -> object:
    return preflight.control_update(rollback.control_update, tx, command)


#: Commands that can change the replicas of a service or their workers.
_RECONCILED = (
    ReportAttempt, LoseAttempts, DeclareLost, EndWorkerSession, ExpireRun, CancelRun, EndCleanup,
    ReportAttempt2,
    MarkWorkerSilent, OpenWorkerSession, OpenWorkerSession2, DrainWorker, ReportHealth,
    ApplyService, ScaleService, RestartService, RollBackService, StopService, DeleteService,
)  # fmt: skip

SERVICES = Subject(
    commands={
        ApplyService: apply.apply_service,
        ScaleService: apply.scale_service,
        RestartService: apply.restart_service,
        RollBackService: rollback.roll_back_service,
        StopService: apply.stop_service,
        DeleteService: apply.delete_service,
        RenewServiceToken: apply.renew_token,
        ReportHealth: health.report_health,
    },
    replaces={
        ApplyWorkflow: guards.apply_workflow,
        ApplyWorkflow2: guards.apply_workflow,
        SubmitTrial: guards.submit_trial,
        SubmitRun: guards.submit_run,
        PauseWorkflow: guards.pause_workflow,
        DeleteWorkflow: guards.delete_workflow,
        PauseRun: guards.pause_run,
        RetryRun: guards.retry_run,
        CancelRun: guards.cancel_run,
        MarkWorkerSilent: guards.mark_worker_silent,
        OpenWorkerSession: guards.open_session,
        OpenWorkerSession2: guards.open_session,
        DrainWorker: guards.drain_worker,
        SubmitPart: guards.submit_part,
        EndCleanup: guards.end_cleanup,
        CancelTask: guards.cancel_task,
        SetTask: guards.set_task,
    },
    wraps=[after(reconcile_changed, *_RECONCILED)],
)
UPDATES = Subject(
    commands={
        ControlUpdate: control_update,
        SpreadReplicas: spread.spread_replicas,
        AddModelVersion: model_handlers.add_version,
        SetModelAlias: model_handlers.set_alias,
        DeleteModelAlias: model_handlers.delete_alias,
        DeleteModelVersion: model_handlers.delete_version,
        DeleteModel: model_handlers.delete_model,
        RollBackModelAlias: rollback.roll_back_alias,
        FollowLoad: apply.follow_load,
        RetireReplica: apply.retire_replica,
        ReportErrors: errors.report_errors,
        EndProbation: rollback.judge_probation,
        MarkEmbeddings: preflight.mark_embeddings,
        RecordFindings: findings.record_findings,
        RepeatSteps: repeat_steps,
    },
    wraps=[
        after(
            reconcile_changed,
            ControlUpdate,
            SpreadReplicas,
            AddModelVersion,
            SetModelAlias,
            RollBackModelAlias,
            FollowLoad,
            RetireReplica,
            EndProbation,
            MarkEmbeddings,
            RepeatSteps,
        ),
        after_deletion(forget_version),
    ],
)
EXPOSURE = Subject(wraps=[around(exposure.judge_exposure, ReportHealth)])
SCOPES = Subject(
    wraps=[around(keep_scope, ApplyWorkflow, ApplyWorkflow2, ApplyService, SubmitTrial)],
)
