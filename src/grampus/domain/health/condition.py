"""A health condition, as the status, alerts, metrics and the console show it."""

from __future__ import annotations

from msgspec import Struct


class Condition(Struct, frozen=True):
    """One problem of one subject. All fields but `evidence` are part of the HTTP API."""

    #: What kind of problem it is, such as `server_down`.
    kind: str
    #: The name of the server, worker, group or workflow; "" for the whole cluster.
    subject: str
    #: What was observed, as a sentence that names the subject.
    cause: str
    #: What to do, with the command if there is one.
    remedy: str
    #: `error`, or `warning` if it doesn't fail `grampus doctor`.
    severity: str = "error"
    #: When it began, in ms since the epoch. Rules leave it at 0, unless they know.
    since: int = 0
    #: What its rule needs to carry on under the next leader, in a format of that rule.
    evidence: str = ""


class Unknown(Struct, frozen=True):
    """Says that a rule can't tell yet, so that a listed condition doesn't end."""

    kind: str
    #: None stands for every subject.
    subject: str | None = None
