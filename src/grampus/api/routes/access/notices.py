"""Tells an admin what the first user changes, and what roles cannot protect in this cluster."""

from __future__ import annotations

from collections.abc import Sequence

from grampus.api.backend import Backend
from grampus.domain.access.isolation import FULL, Mode
from grampus.domain.access.roles import Grant, Role
from grampus.domain.definition.workflow_pattern import best_pattern
from grampus.ledger.access.queries import workers_on_machine
from grampus.ledger.isolation.queries import read_isolation
from grampus.ledger.notes.queries import find_note
from grampus.ledger.runs.story import listed
from grampus.ledger.services.queries.services import list_services
from grampus.ledger.vault.queries import list_items
from grampus.storage.machine_id import machine_id

_NOT_ISOLATED = (
    "Authors on one worker can read and change each other's files. To keep them apart, run:"
    " grampus cluster isolation on"
)


async def first_user_notices(backend: Backend, has_tls: bool) -> list[str]:
    """Returns what changes when a cluster gets its first user or group."""
    notices = [
        "Users cannot be turned off again. The node's token keeps all rights, as the user `user`."
        " If others have it, replace it: grampus token renew-node",
        "Browsers have to log in again, and links to services that were opened so far end.",
        "Tasks use their own credential instead of the node's token. They can start and steer runs"
        " within the pattern of the author who applied their workflow.",
        "The Workbench moves to a port of its own (API port + 9, setting `workbench`). Notes"
        " outside home/ and shared/ need a grant that fits their top folder.",
        "Workers isolate teams: each gets an empty home and its own /tmp, and can't use sudo or"
        " change the worker's Python. To open a path such as ~/.aws, use the setting"
        " team_paths. A lock in /tmp no longer keeps out jobs outside the team, such as cron's."
        " To opt out: grampus cluster isolation off",
    ]
    if earlier := list((await backend.reads.query(read_isolation)).trusted):
        notices.append(_without_team(earlier, "on"))
    items = await backend.reads.query(list_items)
    if shared := [item.name for item in items if item.scope == "*"]:
        notices.append(
            f"New secrets and connections need --for. Of those for `*` ({listed(shared)}), any that"
            " was stored without --for will only reach the workflows, services, alerts and"
            " notebooks that exist now."
        )
    if not has_tls:
        notices.append(
            "This server has no TLS, and browsers send its cookies to all ports of the host. For a"
            " team, listen on a network address, which turns TLS on."
        )
    return notices + await list_warnings(backend, is_first_user=True)


async def team_notices(backend: Backend, grants: Sequence[Grant]) -> list[str]:
    """Returns a notice if a new author's workflows exist already, and aren't isolated.
    A dry run leaves it out, because it needs no confirmation."""
    view = await backend.reads.query(read_isolation)
    patterns = [each.pattern for each in grants if each.role is Role.AUTHOR]
    names = [name for name in view.trusted if best_pattern(patterns, name)]
    return [_without_team(names, view.mode)] if names and view.mode != "off" else []


def _without_team(names: list[str], mode: Mode) -> str:
    return (
        "The existing versions of these aren't isolated until you run `grampus cluster isolation"
        f" {mode}`: {listed(names, 20)}"
    )


async def home_notices(backend: Backend, name: str) -> list[str]:
    """Returns a notice if a new user would get existing notes as their private folder."""
    if await backend.reads.query(find_note, f"home/{name}") is None:
        return []
    return [f"The notes in home/{name} exist already, and become private to {name}."]


async def list_warnings(backend: Backend, *, is_first_user: bool = False) -> list[str]:
    """Returns the ways in which an author can get more rights than their role has."""
    workers = await backend.reads.query(workers_on_machine, machine_id())
    view = await backend.reads.query(read_isolation)
    is_on = view.mode != "off" or is_first_user
    if workers and is_on and not any(view.trusted.values()) and not view.earlier:
        loads = await backend.connected_workers() or {}
        full = {session for session, load in loads.items() if load.isolation == FULL}
        workers = {session: name for session, name in workers.items() if session not in full}
    warnings = [_NOT_ISOLATED] if not is_on and view.teams else []
    if not (names := list(workers.values())):
        return warnings
    return [
        *warnings,
        f"Tasks run on this server's machine (worker {listed(names)}). If they run as the"
        " server's system user, as with `grampus up`, any author can become an admin. To prevent"
        " that, isolate all their work at the level full (see `grampus cluster isolation`), or"
        " start a worker as another system user, then: grampus worker drain " + names[0],
    ]


async def renewal_notices(backend: Backend) -> list[str]:
    """Returns what changes when the node's token is renewed."""
    notices = [
        "The present token stops working on all servers, and so do logins that were made with it."
        " Each server writes the new one to the file `token` in its data folder.",
        "Users' tokens, webhooks, workers and running tasks keep working.",
    ]
    services = await backend.reads.query(list_services)
    if names := [each.name for each in services if "." not in each.name]:
        notices.append(
            f"The tokens of services change ({listed(names, 10)}). Give programs the new ones:"
            " grampus service token NAME"
        )
    if services:
        notices.append(
            "Running replicas, Spark servers and kernels keep secrets that can be computed from the"
            " present token. If it has leaked, restart them: grampus service restart NAME"
        )
    return notices
