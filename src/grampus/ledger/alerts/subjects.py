"""Subjects of alerts. An alert has one unless it is about a run that counts for the state of its
workflow.

A run of a backfill raises no alerts: the backfill raises one for all of its runs. The end of a run
that belongs to a task of another run is only reported by `notify` of its own workflow.
"""

from __future__ import annotations

from grampus.ids import BACKFILL_PREFIX
from grampus.ledger.runs.apply.transaction import RunTransaction

SUB_RUN, SERVICE = "sub-run", "service"
#: Subjects of alerts about one run.
RUN_SUBJECTS = ("", SUB_RUN)
#: Subject of an alert about a rejected version of a service.
UPDATE = "update"
#: Subject of a `worker` alert about a token, a certificate or an old snapshot.
EXPIRY = "expiry"
#: Prefixes of `worker` alerts about health conditions. The name of the incident follows.
INCIDENT, RESOLVED = "incident ", "resolved "
#: Prefix for a run that could not be created. The name of its schedule follows, such as `load/eu`.
START = "start "
#: Prefix for a backfill. Its id follows.
BACKFILL = "backfill "


def find_subject(tx: RunTransaction, owner: str | None) -> str:
    """Returns the subject of alerts about a run that belongs to `owner`, see the table `origin`. A
    run whose owner was deleted counts as one that a user started."""
    subject = ""
    while owner:
        if owner.startswith(BACKFILL_PREFIX):
            return BACKFILL + owner
        if tx.db.one("SELECT 1 FROM run WHERE id = ?", (owner,)) is None:
            break
        subject = SUB_RUN
        owner = tx.db.value("SELECT owner FROM origin WHERE run = ?", (owner,))
    return subject


def is_of_backfill(tx: RunTransaction, run: str) -> bool:
    """Returns True for a run of a backfill, and for the runs that such a run has started."""
    owner = tx.db.value("SELECT owner FROM origin WHERE run = ?", (run,))
    return find_subject(tx, owner).startswith(BACKFILL)
