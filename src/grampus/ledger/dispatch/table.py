"""The handler of every command. Those for keys are in `keys/handlers.py`.

A handler first checks everything that could refuse the command, and writes afterwards, so that a
refusal changes nothing. Any exception ends the process.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from grampus.ledger import actor
from grampus.ledger.access import commands as access
from grampus.ledger.access import logins
from grampus.ledger.access.audit import forget
from grampus.ledger.access.handlers import apply_as
from grampus.ledger.access.owners import disable_owner
from grampus.ledger.access.tokens import renew_node_token, revoke_token
from grampus.ledger.airflow import commands as airflow
from grampus.ledger.airflow.rules import start_dag_run, take_over_schedule
from grampus.ledger.airflow.waits import hand_over_try
from grampus.ledger.alerts import commands as alerts
from grampus.ledger.alerts import notifications
from grampus.ledger.alerts.rules import add_labeled_rule, mute, remove_rule
from grampus.ledger.alerts.workers import report_broken_gpus, report_trouble, report_worker
from grampus.ledger.approvals import commands as approvals
from grampus.ledger.approvals.handlers import answer_task
from grampus.ledger.assets import commands as assets
from grampus.ledger.assets.handlers import offer_events, post_event
from grampus.ledger.backfills import commands as backfills
from grampus.ledger.backfills import repair_commands
from grampus.ledger.backfills.apply import start_backfill, steer_backfill
from grampus.ledger.bookings import commands as bookings
from grampus.ledger.bookings.handlers import preempt
from grampus.ledger.bucket import commands as bucket
from grampus.ledger.bucket import handlers as bucket_handlers
from grampus.ledger.calls import commands as calls
from grampus.ledger.calls.handlers import add_calls, end_timers, park_driver
from grampus.ledger.datasets import commands as datasets
from grampus.ledger.datasets import handlers as dataset_handlers
from grampus.ledger.datasets import partition_handlers
from grampus.ledger.datasets.early_expiry import expire_early
from grampus.ledger.datasets.idle_turns import expire_turns
from grampus.ledger.datasets.partition_sweep import sweep_partitions
from grampus.ledger.datasets.records import store_records
from grampus.ledger.datasets.trial_guard import guard_real_data
from grampus.ledger.datasets.undo import undo_writes
from grampus.ledger.dates import commands as dates
from grampus.ledger.deadlines import commands as deadlines
from grampus.ledger.deadlines.apply import pass_deadline, pass_run_deadline, plan_deadline
from grampus.ledger.dependents import commands as dependents
from grampus.ledger.dependents.handlers import apply_with_dependents
from grampus.ledger.deployments import commands as deployments
from grampus.ledger.deployments.handlers import deploy, record_file_changes
from grampus.ledger.deployments.origins import record_origin, roll_back_workflow
from grampus.ledger.deployments.ownership import apply_guarded, publish_guarded
from grampus.ledger.dispatch import run_handlers, user_handlers, worker_handlers, workflow_handlers
from grampus.ledger.dispatch.after_alert import apply_after_alert
from grampus.ledger.dispatch.run_handlers import keep_inputs
from grampus.ledger.dispatch.workflow_handlers import change_model, change_service
from grampus.ledger.elastic import commands as elastic
from grampus.ledger.elastic import handlers as elastic_handlers
from grampus.ledger.experiments import commands as experiments
from grampus.ledger.experiments import handlers as experiment_handlers
from grampus.ledger.expiry import commands as expiry
from grampus.ledger.expiry import handlers as expiry_handlers
from grampus.ledger.following import commands as following
from grampus.ledger.health import commands as health
from grampus.ledger.health.handlers import add_alert_rule, record_conditions
from grampus.ledger.heartbeat_calls import commands as heartbeat_calls
from grampus.ledger.heartbeat_calls.handlers import report_heartbeat
from grampus.ledger.holdouts import commands as holdouts
from grampus.ledger.holdouts import handlers as holdout_handlers
from grampus.ledger.homes import commands as homes
from grampus.ledger.homes.handlers import place_home
from grampus.ledger.isolation import commands as isolation
from grampus.ledger.isolation.handlers import set_isolation
from grampus.ledger.lineage import commands as lineage
from grampus.ledger.lineage import handlers as lineage_handlers
from grampus.ledger.links import commands as links
from grampus.ledger.links import handlers as link_handlers
from grampus.ledger.models import commands as models
from grampus.ledger.notes import apply as note_handlers
from grampus.ledger.notes import commands as notes
from grampus.ledger.notes.history import free_space
from grampus.ledger.notes.pieces import add_piece
from grampus.ledger.notes.sync_apply import change_notes
from grampus.ledger.outputs import commands as outputs
from grampus.ledger.outputs import handlers as output_handlers
from grampus.ledger.outputs.batches import mark_batches
from grampus.ledger.outputs.exports import submit_export
from grampus.ledger.packages import commands as packages
from grampus.ledger.packages.handlers import record_pins, refresh_packages
from grampus.ledger.pauses import commands as pauses
from grampus.ledger.pauses.handlers import end_pause, pause_project, pause_until
from grampus.ledger.pauses.unstarted_runs import pause_unstarted
from grampus.ledger.pools import commands as pools
from grampus.ledger.pools.handlers import delete_pool, set_pool, set_pool_rate
from grampus.ledger.previous_release.listed_repairs import repair_outdated
from grampus.ledger.publishing import commands as publishing
from grampus.ledger.publishing.handlers import stage_part, submit_trial_group
from grampus.ledger.quotas import commands as quotas
from grampus.ledger.quotas.handlers import delete_quota, set_quota
from grampus.ledger.repairs.handlers import begin_repair, end_repair, fire_in_window, fire_repair
from grampus.ledger.reservations import commands as reservations
from grampus.ledger.reservations.handlers import reserve_groups, unreserve_groups
from grampus.ledger.restores import commands as restores
from grampus.ledger.restores.handlers import decide_held, end_hold, mark_restored, note_peers
from grampus.ledger.restores.users import forget_hook
from grampus.ledger.run_warnings import commands as run_warnings
from grampus.ledger.run_warnings import handlers as run_warning_handlers
from grampus.ledger.runs import commands as runs
from grampus.ledger.runs import date_commands
from grampus.ledger.runs import flow_commands as flow
from grampus.ledger.runs.apply.control import declare_lost, resume_run
from grampus.ledger.runs.apply.leases import grant_leases
from grampus.ledger.runs.apply.looks import expire_looks
from grampus.ledger.runs.apply.transaction import Handler, RunTransaction
from grampus.ledger.runs.apply.work.decisions import add_selectors
from grampus.ledger.runs.apply.work.map_handlers import add_items, collect, fill, trim_run
from grampus.ledger.runs.apply.work.sub_runs import expire_sub_run, pass_to_sub_runs
from grampus.ledger.runs.apply.work.waits import decide_waits
from grampus.ledger.runs.apply.workflows.schedules import plan_schedule, skip_ticks
from grampus.ledger.runs.apply.workflows.trials import fire_tick
from grampus.ledger.services import apply as service_handlers
from grampus.ledger.services import commands as services
from grampus.ledger.services import model_handlers
from grampus.ledger.services.errors import report_errors
from grampus.ledger.services.findings import record_findings
from grampus.ledger.services.guards import cancel_run, end_cleanup, mark_worker_silent, pause_run
from grampus.ledger.services.handlers import control_update, reconcile_changed
from grampus.ledger.services.preflight import mark_embeddings
from grampus.ledger.services.rollback import judge_probation, roll_back_alias, roll_back_service
from grampus.ledger.services.spread import spread_replicas
from grampus.ledger.services.steps import repeat_steps
from grampus.ledger.topics import commands as topics
from grampus.ledger.topics.deliveries import deliver, record_refusals
from grampus.ledger.topics.firing import fire_event, fire_in_group
from grampus.ledger.topics.hooks import delete_hook, put_hook
from grampus.ledger.topics.kept_events import settle_events
from grampus.ledger.topics.log import publish_and_keep
from grampus.ledger.vault import commands as vault
from grampus.ledger.vault.apply import add_key, put_item, record_backup
from grampus.ledger.vault.choices import delete_with_choice, put_for_all
from grampus.ledger.windows import commands as windows
from grampus.ledger.windows import handlers as window_handlers


def _then(handler: Handler, step: Callable[[RunTransaction, Any], None]) -> Handler:
    """Returns a handler that calls `handler`, and then `step`, also after a refusal."""

    def handle(tx: RunTransaction, command: Any) -> object:
        answer = handler(tx, command)
        step(tx, command)
        return answer

    return handle


#: After each of these handlers, `dispatcher.OBSERVERS` see its events.
HANDLERS: dict[type[Any], Handler] = {
    runs.ApplyWorkflow: workflow_handlers.apply_workflow,
    runs.ApplyWorkflow2: workflow_handlers.apply_workflow,
    runs.BeginLeadership: worker_handlers.begin_leadership,
    runs.CancelRun: _then(cancel_run, reconcile_changed),
    runs.DeclareLost: _then(declare_lost, reconcile_changed),
    runs.DeleteRun: run_handlers.delete_run,
    runs.DeleteWorkflow: workflow_handlers.delete_workflow,
    runs.DrainWorker: worker_handlers.drain_worker,
    runs.EndWorkerSession: worker_handlers.end_session,
    runs.ExpireRun: run_handlers.expire_run,
    runs.FireTick: _then(fire_tick, keep_inputs),
    runs.GrantLeases: grant_leases,
    runs.LoseAttempts: worker_handlers.lose_attempts,
    runs.MarkWorkerSilent: _then(mark_worker_silent, reconcile_changed),
    runs.OpenWorkerSession: worker_handlers.open_session,
    runs.OpenWorkerSession2: worker_handlers.open_session,
    runs.PauseRun: pause_run,
    runs.PauseSchedule: workflow_handlers.pause_schedule,
    runs.PauseWorkflow: workflow_handlers.pause_workflow,
    runs.PlanSchedule: plan_schedule,
    runs.ReportAttempt: worker_handlers.report_attempt,
    runs.ResumeRun: resume_run,
    runs.Retain: run_handlers.retain,
    runs.RetryRun: run_handlers.retry_run,
    runs.SkipTicks: skip_ticks,
    runs.StartAttempts: worker_handlers.start_attempts,
    runs.SubmitRun: run_handlers.submit_run,
    runs.SubmitTrial: workflow_handlers.submit_trial,
    runs.SubmitTrialPart: workflow_handlers.submit_trial,
    flow.AddItems: add_items,
    flow.AddSelectors: add_selectors,
    flow.CancelTask: run_handlers.cancel_task,
    flow.CollectMap: collect,
    flow.DecideTasks: run_handlers.decide_tasks,
    flow.DecideWaits: decide_waits,
    flow.EndCleanup: _then(end_cleanup, reconcile_changed),
    flow.ExpireLooks: expire_looks,
    flow.ExpireSubRun: expire_sub_run,
    flow.FillMap: fill,
    flow.MarkBatches: mark_batches,
    flow.PassToSubRuns: pass_to_sub_runs,
    flow.SetTask: run_handlers.set_task,
    flow.SubmitPart: run_handlers.submit_part,
    flow.TrimRun: trim_run,
    access.AddPerson: user_handlers.add_person,
    access.CreateApiToken: user_handlers.create_token,
    access.ForgetAccess: forget,
    access.GrantRole: user_handlers.grant_role,
    access.RenewNodeToken: renew_node_token,
    access.RevokeApiToken: revoke_token,
    access.RevokeRole: user_handlers.revoke_role,
    airflow.DeclareEnding: worker_handlers.declare_ending,
    airflow.HandOverTry: hand_over_try,
    alerts.AddAlertRule: add_alert_rule,
    alerts.AddLabeledAlertRule: add_labeled_rule,
    alerts.BeginTry: notifications.begin_try,
    alerts.DropAlerts: notifications.drop_alerts,
    alerts.EndPartialTry: notifications.end_partial_try,
    alerts.EndTry: notifications.end_try,
    alerts.MuteAlerts: mute,
    alerts.OpenNotification: notifications.open_notification,
    alerts.RemoveAlertRule: remove_rule,
    alerts.ReportBrokenGpus: report_broken_gpus,
    alerts.ReportWorker: report_worker,
    alerts.ReportWorkerTrouble: report_trouble,
    alerts.SendTest: notifications.send_test,
    approvals.AnswerTask: answer_task,
    assets.OfferAssetEvents: offer_events,
    assets.PostAssetEvent: post_event,
    backfills.FireBackfill: run_handlers.fire_backfill,
    backfills.StartBackfill: partial(guard_real_data, start_backfill),
    backfills.StartRepair: partial(guard_real_data, start_backfill),
    backfills.StartReverseBackfill: partial(guard_real_data, start_backfill),
    backfills.SteerBackfill: partial(guard_real_data, steer_backfill),
    bookings.Preempt: preempt,
    bookings.ReportAttempt2: worker_handlers.report_attempt,
    bookings.StartBooked: worker_handlers.start_booked,
    bucket.ForgetObjects: bucket_handlers.forget_objects,
    bucket.RecordObject: bucket_handlers.record_object,
    bucket.RecordUpload: bucket_handlers.record_upload,
    bucket.ReleaseObject: bucket_handlers.release_object,
    bucket.ReportBucket: bucket_handlers.report_bucket,
    bucket.ReportDetour: bucket_handlers.report_detour,
    bucket.RetireObjects: bucket_handlers.retire_objects,
    bucket.SetBucket: bucket_handlers.set_bucket,
    bucket.UnsetBucket: bucket_handlers.unset_bucket,
    calls.AddCalls: add_calls,
    calls.EndTimers: end_timers,
    calls.ParkDriver: park_driver,
    datasets.DeleteDataset: dataset_handlers.delete_dataset,
    datasets.DeletePartitions: partition_handlers.delete_partitions,
    datasets.ExpireEarly: expire_early,
    datasets.ExpireTurns: expire_turns,
    datasets.ExpireVersions: dataset_handlers.expire_versions,
    datasets.OfferChange: dataset_handlers.offer_change,
    datasets.OfferPartitions: partition_handlers.offer_partitions,
    datasets.PutDataset: dataset_handlers.put_dataset,
    datasets.PutPartitions: partition_handlers.put_partitions,
    datasets.RecordDatasetRead: dataset_handlers.record_read,
    datasets.RestoreDataset: dataset_handlers.restore_dataset,
    datasets.RestorePartitions: partition_handlers.restore_partitions,
    datasets.StagePartitions: partition_handlers.stage_partitions,
    datasets.StoreRecords: store_records,
    datasets.SweepPartitions: sweep_partitions,
    datasets.UndoWrites: undo_writes,
    dates.AcceptTicks: workflow_handlers.accept_ticks,
    deadlines.PassDeadline: pass_deadline,
    deadlines.PassRunDeadline: pass_run_deadline,
    deadlines.PlanDeadline: plan_deadline,
    dependents.RepairOutdated: partial(guard_real_data, repair_outdated),
    deployments.RecordFileChanges: record_file_changes,
    deployments.RecordOrigin: record_origin,
    elastic.DeleteSessions: elastic_handlers.delete_sessions,
    elastic.SetWorkerSize: elastic_handlers.set_worker_size,
    experiments.DeleteArtifacts: experiment_handlers.delete_artifacts,
    experiments.DropCurves: experiment_handlers.drop_curves,
    experiments.FoldExperiments: experiment_handlers.fold_experiments,
    experiments.KeepCurves: experiment_handlers.keep_curves,
    experiments.PutArtifact: experiment_handlers.put_artifact,
    expiry.PublishAuthority: expiry_handlers.publish_authority,
    expiry.RecordSnapshot: expiry_handlers.record_snapshot,
    expiry.ReportExpiry: expiry_handlers.report_expiry,
    expiry.SetSnapshotAge: expiry_handlers.set_snapshot_age,
    following.FireFollower: run_handlers.fire_follower,
    health.RecordConditions: record_conditions,
    heartbeat_calls.ReportHeartbeat: report_heartbeat,
    holdouts.RecordScore: holdout_handlers.record_score,
    homes.PlaceHome: place_home,
    isolation.SetIsolation: set_isolation,
    lineage.MeasureVersion: lineage_handlers.measure_version,
    lineage.RecordLineage: lineage_handlers.record_lineage,
    lineage.RecordRead: lineage_handlers.record_read,
    links.AcceptDates: link_handlers.accept_dates,
    links.CloseLink: link_handlers.close_link,
    links.CloseLinks: link_handlers.close_links,
    links.FillLinks: link_handlers.fill_links,
    links.LinkWait: link_handlers.link_wait,
    logins.LogIn: logins.log_in,
    logins.LogInByProvider: user_handlers.log_in_by_provider,
    logins.SetPassword: user_handlers.set_password,
    logins.UseCode: logins.use_code,
    models.AddModelVersion: partial(change_model, model_handlers.add_version),
    models.AddVersionWithHoldout: partial(change_model, model_handlers.add_version),
    models.DeleteModel: model_handlers.delete_model,
    models.DeleteModelAlias: model_handlers.delete_alias,
    models.DeleteModelVersion: model_handlers.delete_version,
    models.RollBackModelAlias: partial(change_model, roll_back_alias),
    models.SetModelAlias: partial(change_model, model_handlers.set_alias),
    notes.AddNotePiece: add_piece,
    notes.ChangeNotes: change_notes,
    notes.DeleteNote: note_handlers.delete_note,
    notes.ForgetNotes: note_handlers.forget_notes,
    notes.FreeNoteSpace: free_space,
    notes.MakeFolder: note_handlers.make_folder,
    notes.MoveNote: note_handlers.move_note,
    notes.RestoreNote: note_handlers.restore_note,
    notes.SaveNote: note_handlers.save_note,
    outputs.KeepListed: output_handlers.keep_listed,
    outputs.ReleaseListed: output_handlers.release_listed,
    outputs.ReleaseOutputs: output_handlers.release_outputs,
    outputs.ReportFullDisk: output_handlers.report_full_disk,
    packages.RecordPins: record_pins,
    packages.RefreshPackages: _then(refresh_packages, reconcile_changed),
    pools.DeletePool: delete_pool,
    pools.SetPool: set_pool,
    pools.SetPoolRate: set_pool_rate,
    publishing.StagePart: stage_part,
    quotas.DeleteQuota: delete_quota,
    quotas.SetQuota: set_quota,
    repair_commands.BeginRepair: partial(guard_real_data, begin_repair),
    repair_commands.EndRepair: end_repair,
    repair_commands.FireRepair: _then(fire_repair, keep_inputs),
    reservations.ReserveGroups: reserve_groups,
    reservations.UnreserveGroups: unreserve_groups,
    restores.DecideHeld: decide_held,
    restores.EndHold: end_hold,
    restores.MarkRestored: mark_restored,
    restores.NotePeers: note_peers,
    run_warnings.AnnotateAttempt: run_warning_handlers.annotate_attempt,
    run_warnings.RecordProcess: run_warning_handlers.record_process,
    run_warnings.RecordTransfers: run_warning_handlers.record_transfers,
    run_warnings.WarnRun: run_warning_handlers.warn_run,
    services.ApplyService: workflow_handlers.apply_service,
    services.ControlUpdate: _then(control_update, reconcile_changed),
    services.DeleteService: workflow_handlers.delete_service,
    services.EndProbation: _then(judge_probation, reconcile_changed),
    services.FollowLoad: _then(service_handlers.follow_load, reconcile_changed),
    services.MarkEmbeddings: _then(mark_embeddings, reconcile_changed),
    services.RecordFindings: record_findings,
    services.RenewServiceToken: service_handlers.renew_token,
    services.RepeatSteps: _then(repeat_steps, reconcile_changed),
    services.ReportErrors: report_errors,
    services.ReportHealth: workflow_handlers.report_health,
    services.RestartService: partial(change_service, service_handlers.restart_service),
    services.RetireReplica: _then(service_handlers.retire_replica, reconcile_changed),
    services.RollBackService: partial(change_service, roll_back_service),
    services.ScaleService: partial(change_service, service_handlers.scale_service),
    services.SpreadReplicas: _then(spread_replicas, reconcile_changed),
    services.StopService: _then(service_handlers.stop_service, reconcile_changed),
    topics.DeleteHook: _then(delete_hook, forget_hook),
    topics.FireEvent: _then(fire_event, keep_inputs),
    topics.PublishEvent: publish_and_keep,
    topics.PutHook: put_hook,
    topics.PutHook2: put_hook,
    topics.RecordRefusals: record_refusals,
    topics.SettleEvents: settle_events,
    vault.AddVaultKey: add_key,
    vault.DeleteItem: delete_with_choice,
    vault.PutForAll: put_for_all,
    vault.PutItem: put_item,
    vault.RecordKeyBackup: record_backup,
    windows.NoteTickRead: window_handlers.note_tick_read,
}

#: The commands that apply others, with `tx.apply` or `tx.handle`. The observers see the events of
#: each of those, and no others. A command in both tables begins here.
CONTAINERS: dict[type[Any], Handler] = {
    runs.ApplyWorkflow2: apply_guarded,
    access.DisablePerson: disable_owner,
    actor.As: apply_as,
    airflow.StartDagRun: start_dag_run,
    airflow.TakeOverSchedule: take_over_schedule,
    alerts.AfterAlert: apply_after_alert,
    date_commands.FireDate: window_handlers.fire_with_window,
    dependents.WithDependents: partial(guard_real_data, apply_with_dependents),
    deployments.ApplyFromProject: apply_guarded,
    deployments.ApplyToStart: apply_guarded,
    deployments.Deploy: deploy,
    deployments.RollBackWorkflow: roll_back_workflow,
    elastic.ForgetWorker: elastic_handlers.forget_worker,
    elastic.SetLeaving: elastic_handlers.set_leaving,
    experiments.ChangeExperiments: experiment_handlers.change_experiments,
    holdouts.SubmitHoldoutRun: holdout_handlers.submit_run,
    outputs.SubmitExport: submit_export,
    pauses.EndPause: end_pause,
    pauses.PauseProject: pause_project,
    pauses.PauseUnstarted: pause_unstarted,
    pauses.PauseUntil: pause_until,
    publishing.PublishAll: publish_guarded,
    publishing.SubmitTrialGroup: submit_trial_group,
    repair_commands.FireRepair: fire_in_window,
    services.ApplyService: apply_guarded,
    topics.DeliverEvent: deliver,
    topics.FireInGroup: fire_in_group,
    windows.AcceptWindows: window_handlers.accept_windows,
    windows.FireBackfillWindow: window_handlers.fire_with_window,
    windows.FireTickWindow: window_handlers.fire_with_window,
    windows.WithWindows: window_handlers.apply_with_windows,
}
