"""Commands about alerts. The rules of `ledger.keys.commands` apply here."""

from __future__ import annotations

from typing import Literal

from msgspec import Struct

from grampus.domain.workflow import AlertKind
from grampus.ledger.commands import Command

#: Kinds of alerts that a rule can name. `worker` belongs to no workflow.
RuleEvent = AlertKind | Literal["worker"]

#: Maximum number of notifications of a channel that have not ended. While the channel cannot be
#: reached, further alerts wait together. The limit is above one because a receiver may refuse a
#: single message for its content.
MAX_OPEN = 10

#: Prefix of a channel that is not a connection but a workflow. A run of that workflow gets the
#: alerts.
RUN_CHANNEL = "run:"
#: Name of the param that contains the alerts.
ALERT_PARAM = "alert"
#: Prefix of the `request` of such a run.
ALERT_REQUEST = "alert:"


Outcome = Literal["sent", "failed", "undeliverable"]


class Part(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """What became of a part of a message that a receiver accepts or refuses by itself: a recipient
    of a mail, or an event for a pager. Only `deferred` ones are tried again."""

    name: str
    state: Literal["accepted", "deferred", "refused"]
    #: The answer of the receiver, unless it has accepted the part.
    error: str = ""


class AddAlertRule(Command, frozen=True, tag="add-alert-rule"):
    """Adds a rule: alerts of these kinds go to `channel`. Answer: its id, or that of the same rule
    if there is one."""

    at: int
    events: tuple[str, ...]
    scope: str
    channel: str
    by: str


class AddLabeledAlertRule(Command, frozen=True, tag="add-labeled-alert-rule"):
    """Works like the `AddAlertRule` in it, for workflows that have all of these tags and owners."""

    rule: AddAlertRule
    tags: tuple[str, ...]
    owners: tuple[str, ...]


class RemoveAlertRule(Command, frozen=True, tag="remove-alert-rule"):
    """Removes a rule. Alerts that were raised already are sent. Answer: "removed"."""

    at: int
    rule: int
    by: str


class MuteAlerts(Command, frozen=True, tag="mute-alerts"):
    """Raises no alerts about workflows in `scope` until the time `until`. If that is not after
    `at`, the workflows are no longer muted. Answer: `until`."""

    at: int
    scope: str
    until: int
    by: str


class OpenNotification(Command, frozen=True, tag="open-notification"):
    """Makes one notification of all waiting alerts of a channel, and begins its first try. Answer:
    the id of the notification."""

    at: int
    epoch: int
    channel: str


class SendTest(Command, frozen=True, tag="send-test"):
    """Makes a notification without alerts, which the leader tries to send once. Answer: its id."""

    at: int
    channel: str
    by: str


class BeginTry(Command, frozen=True, tag="begin-try"):
    """Begins the try after `last`. The leader sends nothing before this is committed. Answer: the
    number of the try."""

    at: int
    epoch: int
    notification: int
    #: Number of the newest try, as the leader knows it.
    last: int


class EndTry(Command, frozen=True, tag="end-try"):
    """Records how a try ended. The command names no epoch: the sender of the newest try may always
    report, even if another server leads by then. Answer: the state of the notification."""

    at: int
    notification: int
    number: int
    outcome: Outcome
    #: Time until the next try in ms, if there is one.
    delay: int
    error: str
    #: True if the receiver may have accepted the message without confirming it. Messages of later
    #: tries then state that they may be a repetition.
    may_have_arrived: bool


class EndPartialTry(Command, frozen=True, tag="end-partial-try"):
    """Works like the `EndTry` in it, and records the parts of the message from all tries."""

    end: EndTry
    parts: tuple[Part, ...]


class AfterAlert(Command, frozen=True, tag="after-alert"):
    """Applies a command that a run has requested to which alerts have led, and passes its chain on
    to all that the command starts (`chains`). Answer: that of the command."""

    at: int
    chain: str
    guesses: int
    #: The encoded command.
    command: bytes


class ReportWorker(Command, frozen=True, tag="report-worker"):
    """Raises an alert about a worker that has been unreachable for a long time, which the leader
    has measured. Answer: "reported"."""

    at: int
    epoch: int
    session: int
    #: Revision of the registration from which the leader has measured, see `ledger.runs.events`.
    registered: int


class ReportBrokenGpus(Command, frozen=True, tag="report-broken-gpus"):
    """Raises an alert about GPUs that a worker has reported to the leader. Answer: "reported"."""

    at: int
    epoch: int
    session: int
    #: The number of each GPU, and what is wrong with it.
    problems: tuple[tuple[int, str], ...]


class ReportWorkerTrouble(Command, frozen=True, tag="report-worker-trouble"):
    """Raises an alert about a worker that says it can't run tasks. Answer: "reported"."""

    at: int
    epoch: int
    session: int
    trouble: str


class DropAlerts(Command, frozen=True, tag="drop-alerts"):
    """Deletes the waiting alerts and the notifications that have not ended. Used after a restore,
    because they belong to the cluster from whose backup this one was made. Answer: "dropped"."""

    at: int
    by: str
