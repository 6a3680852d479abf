"""The handlers of alerts."""

from __future__ import annotations

from grampus.ledger.alerts import notifications, rules, workers
from grampus.ledger.alerts.chains import apply_after_alert
from grampus.ledger.alerts.commands import (
    AddAlertRule,
    AddLabeledAlertRule,
    AfterAlert,
    BeginTry,
    DropAlerts,
    EndPartialTry,
    EndTry,
    MuteAlerts,
    OpenNotification,
    RemoveAlertRule,
    ReportBrokenGpus,
    ReportWorker,
    ReportWorkerTrouble,
    SendTest,
)
from grampus.ledger.alerts.run_alerts import raise_alerts
from grampus.ledger.subject import Subject, on_events

ALERTS = Subject(
    commands={
        AddAlertRule: rules.add_rule,
        RemoveAlertRule: rules.remove_rule,
        MuteAlerts: rules.mute,
        OpenNotification: notifications.open_notification,
        SendTest: notifications.send_test,
        BeginTry: notifications.begin_try,
        EndTry: notifications.end_try,
        ReportWorker: workers.report_worker,
        DropAlerts: notifications.drop_alerts,
        AddLabeledAlertRule: rules.add_labeled_rule,
    },
    wraps=[on_events(raise_alerts)],
)
TROUBLE = Subject(
    commands={
        ReportWorkerTrouble: workers.report_trouble,
        ReportBrokenGpus: workers.report_broken_gpus,
    },
)
CHAINS = Subject(
    commands={EndPartialTry: notifications.end_partial_try},
    contains={AfterAlert: apply_after_alert},
)
