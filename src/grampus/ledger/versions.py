"""The apply versions that this program knows. Each has a handler for every command. Their schemas
are in `migrations/`.

The apply version of a ledger is stored in the ledger. A new file starts with OLDEST_APPLIED, and
the command `commands.RaiseVersion` increases it.

The rules of a released version never change. A handler that decides differently, a new command or a
new column belongs to the next version, which keeps all other rules. A command that needs an
additional field becomes a new command.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from msgspec import Struct

from grampus.ledger.access import handlers as access
from grampus.ledger.access import logins
from grampus.ledger.airflow import handlers as airflow
from grampus.ledger.airflow.rules import DAG_RULES
from grampus.ledger.airflow.waits import AIRFLOW_WAITS
from grampus.ledger.alerts import handlers as alerts
from grampus.ledger.approvals import handlers as approvals
from grampus.ledger.assets.handlers import ASSETS, ASSETS_OF_TAKEOVER
from grampus.ledger.backfills import handlers as backfills
from grampus.ledger.bookings import handlers as bookings
from grampus.ledger.bucket import handlers as bucket
from grampus.ledger.calls import handlers as calls
from grampus.ledger.datasets.early_expiry import EARLY_EXPIRY
from grampus.ledger.datasets.handlers import DATASETS
from grampus.ledger.datasets.idle_turns import IDLE_TURNS
from grampus.ledger.datasets.partition_handlers import PARTITIONED_VERSIONS
from grampus.ledger.datasets.trial_guard import TRIAL_GUARD, TRIAL_GUARD_OF_DEPENDENTS
from grampus.ledger.datasets.turns import TURNS
from grampus.ledger.datasets.undo import UNDO
from grampus.ledger.date_states.observe import OPEN_DATES, SUCCEEDED_TICKS
from grampus.ledger.dates.handlers import DATES, RENAMES
from grampus.ledger.deadlines import handlers as deadlines
from grampus.ledger.dependents.handlers import DEPENDENTS, OUTDATED
from grampus.ledger.deployments import handlers as deployments
from grampus.ledger.deployments.gone import GONE_WORKFLOWS
from grampus.ledger.deployments.ownership import OWNERSHIP
from grampus.ledger.elastic import handlers as elastic
from grampus.ledger.experiments import handlers as experiments
from grampus.ledger.expiry.handlers import EXPIRIES
from grampus.ledger.following import handlers as following
from grampus.ledger.health.handlers import CONDITIONS
from grampus.ledger.heartbeat_calls import handlers as heartbeat_calls
from grampus.ledger.holdouts.handlers import HOLDOUTS
from grampus.ledger.homes.handlers import HOMES
from grampus.ledger.isolation.handlers import ISOLATION
from grampus.ledger.keys import handlers as cluster_handlers
from grampus.ledger.keys.keyspace import Keyspace
from grampus.ledger.lineage.handlers import LINEAGE
from grampus.ledger.links.handlers import LINKS, PERIOD_LINKS
from grampus.ledger.models import run_models
from grampus.ledger.notes import handlers as notes
from grampus.ledger.notes import run_notes
from grampus.ledger.outputs import handlers as outputs
from grampus.ledger.outputs.batches import BATCHES
from grampus.ledger.outputs.exports import EXPORTS
from grampus.ledger.packages import handlers as packages
from grampus.ledger.pauses.handlers import CLEARED_ENDS, PAUSES
from grampus.ledger.pools import handlers as pools
from grampus.ledger.publishing import handlers as publishing
from grampus.ledger.quotas import handlers as quotas
from grampus.ledger.repairs.handlers import REPAIR_WINDOWS, REPAIRS
from grampus.ledger.reservations import handlers as reservations
from grampus.ledger.restores.handlers import RESTORES
from grampus.ledger.restores.users import HELD_USERS
from grampus.ledger.run_warnings import handlers as run_warnings
from grampus.ledger.runs.apply import handlers as runs_handlers
from grampus.ledger.services import handlers as services
from grampus.ledger.subject import Chain, Handler, Subject, compose, handlers_of
from grampus.ledger.tick_windows.covered_dates import COVERED_DATES
from grampus.ledger.topics import handlers as topics
from grampus.ledger.vault import handlers as vault
from grampus.ledger.windows import handlers as windows

#: The version of the previous release. Only `migrations/` knows the ones before it.
OLDEST_APPLIED = 15
#: The newest version that is released. Handlers and scripts of a later one may still change.
RELEASED = 15
#: The newest version that this program knows.
NEWEST = 16
#: What is added to the handlers of runs. Each subject wraps those above it, so the order decides
#: the revisions of events, and never changes for subjects of a released version.
SUBJECTS: tuple[Subject, ...] = (
    bookings.BOOKINGS,
    calls.CALLS,
    services.SERVICES, services.UPDATES, services.EXPOSURE,
    backfills.BACKFILLS, OUTDATED, REPAIRS,
    following.FOLLOWING,
    notes.NOTES, run_notes.OF_RUNS,
    run_models.OF_RUNS,
    vault.VAULT,
    topics.TOPICS, run_notes.OF_EVENTS, run_models.OF_EVENTS,
    pools.POOLS,
    approvals.APPROVALS,
    reservations.RESERVATIONS,
    services.SCOPES,
    deployments.SOURCES, GONE_WORKFLOWS, HOMES,
    run_warnings.WARNINGS,
    BATCHES, COVERED_DATES,
    outputs.OUTPUTS,
    experiments.CURVES,
    elastic.EPHEMERAL,
    packages.PACKAGES,
    LINEAGE,
    RESTORES, HELD_USERS,
    CLEARED_ENDS,
    DATASETS, TRIAL_GUARD, TURNS, IDLE_TURNS, EARLY_EXPIRY, UNDO, PARTITIONED_VERSIONS,
    # These observe the events of all commands above. A subject that changes runs belongs there.
    ASSETS,
    SUCCEEDED_TICKS, DATES, OPEN_DATES,
    deadlines.DEADLINES,
    alerts.ALERTS, CONDITIONS,
    heartbeat_calls.HEARTBEATS,
    access.ACCESS,
    logins.LOGINS,
    access.OWNERS, ISOLATION,
    vault.CHOICES,
    # These contain the commands above, and apply them by their complete handlers.
    topics.DELIVERIES,
    windows.WINDOWS,
    DEPENDENTS, TRIAL_GUARD_OF_DEPENDENTS,
    AIRFLOW_WAITS,
    DAG_RULES, ASSETS_OF_TAKEOVER,
    publishing.TRIAL_PARTS,
    alerts.CHAINS,
    alerts.TROUBLE,
    bucket.BUCKET,
    quotas.QUOTAS,
    EXPIRIES,
    airflow.AIRFLOW, LINKS, PERIOD_LINKS,
    experiments.EXPERIMENTS,
    elastic.LEAVING,
    RENAMES, windows.TICK_WINDOWS, windows.FIRED_DATES, REPAIR_WINDOWS,
    publishing.PUBLISHING,
    publishing.TRIAL_CALLEES, HOLDOUTS, EXPORTS,
    deployments.DEPLOYMENTS, OWNERSHIP,
    PAUSES,
    access.LEAVERS,
    access.ACTORS,
)  # fmt: skip


class Handlers(Struct, frozen=True):
    """The command handlers of one apply version, by type of command."""

    keys: dict[type[Any], Callable[[Keyspace, Any], object]]
    runs: dict[type[Any], Handler]


def newest() -> int:
    """Returns the newest apply version that this program knows."""
    return NEWEST


def chains(version: int) -> dict[type[Any], Chain]:
    """Returns what each command does under an apply version, except the commands for keys."""
    subjects = (subject for subject in SUBJECTS if subject.since <= version)
    return compose(runs_handlers.HANDLERS, subjects)


def handlers(version: int) -> Handlers:
    """Returns the command handlers of an apply version."""
    return Handlers(cluster_handlers.of_version(version), handlers_of(chains(version)))


def command_types(to: int) -> list[type[Any]]:
    """Returns the commands of all apply versions up to `to`."""
    kinds = [*cluster_handlers.of_version(to), *runs_handlers.HANDLERS]
    for subject in SUBJECTS:
        if subject.since <= to:
            kinds += (*subject.commands, *subject.contains)
    return list(dict.fromkeys(kinds))
