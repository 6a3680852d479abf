"""Proposes commands that need a newer apply version than the cluster may have."""

from __future__ import annotations

from collections.abc import Callable

import msgspec
from msgspec import Struct

from grampus.api.backend import Backend
from grampus.api.problems import unwrap_answer
from grampus.errors import GrampusError, VersionMismatch
from grampus.ledger.commands import Command


class _ClusterStatus(Struct):
    """Fields of the cluster status that are used here."""

    apply_version: int
    held_back: tuple[str, ...] = ()


async def propose_newer(
    backend: Backend,
    command: Command,
    what: Callable[[int], str],
) -> object:
    """Proposes a command and returns its answer.

    Raises VersionMismatch, which names the servers to upgrade. `what` gets an apply version, and
    returns the beginning of the message: what the cluster does not support yet."""
    try:
        return unwrap_answer(await backend.propose(command))
    except VersionMismatch as error:
        raise await explain_mismatch(backend, error, what) from error


async def explain_mismatch(
    backend: Backend, error: VersionMismatch, what: Callable[[int], str]
) -> VersionMismatch:
    """Returns an error that names the servers to upgrade, or `error` if they are not known."""
    try:
        status = await backend.cluster.request("status", "")
    except GrampusError:
        return error
    found = msgspec.json.decode(status, type=_ClusterStatus)
    return VersionMismatch(_text(what(found.apply_version), found.held_back))


def _text(new: str, held_back: tuple[str, ...]) -> str:
    if not held_back:
        return f"{new}, which the cluster will support in a moment: try again in a second"
    names = " and ".join(held_back)
    return (
        f"{new}, which the cluster supports after every server is upgraded: install the newest"
        f" Grampus on {names}"
    )
