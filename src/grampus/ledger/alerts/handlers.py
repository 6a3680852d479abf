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
from grampus.ledger.apply_versions import (
    ALERT_VERSION,
    CHAIN_VERSION,
    GPU_ALERT_VERSION,
    LABEL_VERSION,
    TROUBLE_ALERT_VERSION,
)
from grampus.ledger.subject import Subject, on_events

ALERTS = Subject(
    ALERT_VERSION,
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
    },
    wraps=[on_events(raise_alerts)],
)
LABELS = Subject(LABEL_VERSION, commands={AddLabeledAlertRule: rules.add_labeled_rule})
GPUS = Subject(GPU_ALERT_VERSION, commands={ReportBrokenGpus: workers.report_broken_gpus})
TROUBLE = Subject(TROUBLE_ALERT_VERSION, commands={ReportWorkerTrouble: workers.report_trouble})
CHAINS = Subject(
    CHAIN_VERSION,
    commands={EndPartialTry: notifications.end_partial_try},
    contains={AfterAlert: apply_after_alert},
)
