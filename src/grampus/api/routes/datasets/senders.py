"""Decides whether a request means the real datasets, or the private versions of a trial."""

from __future__ import annotations

from typing import Annotated

from fastapi import Depends, Query, Request

from grampus.api.dependencies import TheBackend
from grampus.api.rights.rights import TheRights
from grampus.api.routes.runs.runs import find_run
from grampus.errors import Forbidden, Refused
from grampus.http_client.author import NO_RUN, RUN_HEADER
from grampus.ids import RUN_ID
from grampus.ledger.datasets.queries import (
    find_private_owner,
    has_drafts,
    list_replaced_drafts,
    read_trial,
)
from grampus.ledger.runs.dataset_flow.drafts import ROUND_SIGN
from grampus.ledger.runs.queries.queries import RunQueries


async def get_sender(request: Request, rights: TheRights) -> str:
    """Returns the run whose task sends the request, or "". A task that uses somebody's token
    instead of its own credential names its run in a header."""
    named = request.headers.get(RUN_HEADER, NO_RUN)
    return rights.caller.run or (named if RUN_ID.match(named) else "")


TheSender = Annotated[str, Depends(get_sender)]


async def get_viewpoint(
    backend: TheBackend,
    rights: TheRights,
    sender: TheSender,
    run: Annotated[
        str | None,
        Query(
            description="A trial or an atomic run, to see its private versions. `RUN@1` has the"
            " drafts of its first round, if a retry has replaced them.",
            max_length=64,
        ),
    ] = None,
) -> str:
    """Returns the run whose view of the datasets a read gets, or ""."""
    if run is None:
        if sender != rights.caller.run and (
            workflow := await backend.reads.query(find_private_owner, sender)
        ):
            # Anybody can send the header.
            hidden = await backend.reads.query(RunQueries.hidden_runs, [sender], rights.visible)
            if hidden or not rights.visible.has(workflow):
                raise Forbidden(
                    f"run {sender} uses a trial's private datasets, and this token may not see its"
                    " workflow. Use the task's own credential, or a viewer's token"
                )
        return sender
    id, sign, round = run.partition(ROUND_SIGN)
    found = await find_run(backend, rights, id)
    replaced = await backend.reads.query(list_replaced_drafts, found)
    if (asked := found + sign + round) in replaced:
        return asked
    advice = f"To see the drafts that a retry has replaced, use --run {' or '.join(replaced)}"
    if sign:
        why = advice if replaced else "They may have expired"
        raise Refused(f"run {found} has no replaced drafts of round {round}. {why}")
    trial = await backend.reads.query(read_trial, found)
    if not trial and not await backend.reads.query(has_drafts, found):
        if replaced:
            raise Refused(f"run {found} has no drafts now. {advice}")
        raise Refused(
            f"run {found} isn't a trial, and has no drafts. To see which versions it"
            f" used, run: grampus run show {found}"
        )
    return found


TheViewpoint = Annotated[str, Depends(get_viewpoint)]
