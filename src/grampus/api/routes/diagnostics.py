"""The route that collects the status, settings and recent log of every node."""

from __future__ import annotations

from typing import Annotated

import msgspec
from fastapi import Query, Response

from grampus.api.dependencies import TheBackend, new_router
from grampus.api.problems import WRITES, responses
from grampus.api.requests.recording import record
from grampus.api.responses import worker_answer
from grampus.api.stale_header import MAX_SILENCE_MS
from grampus.errors import NoQuorum
from grampus.ledger.runs.queries.queries import RunQueries

router = new_router("/api/v1", tags=["cluster"])


@router.get(
    "/cluster/diagnostics",
    operation_id="getDiagnostics",
    summary="Download the status, settings and recent log of every node",
    description="A tar.gz archive, with secrets masked. Its `nodes.json` says which nodes didn't"
    " answer, and why. Without a leader, it needs the node's token.",
    response_class=Response,
    responses={
        200: {"content": {"application/gzip": {"schema": {"type": "string"}}}},
        **responses(*WRITES, "not-found", "no-quorum"),
    },
)
async def get_diagnostics(
    backend: TheBackend,
    nodes: Annotated[
        str, Query(max_length=8192, description="Ask only these nodes, separated by commas.")
    ] = "",
) -> Response:
    try:
        await record(backend, "cluster")
    except NoQuorum as error:
        raise NoQuorum(
            "without a leader, this request can't be written to the audit log. Use the node's"
            " token instead: --token-file DATA/token, from a server's data folder"
        ) from error
    workers = await backend.reads.query(RunQueries.workers)
    loads = await backend.connected_workers() if backend.unheard() < MAX_SILENCE_MS else None
    documents = {
        "cluster.json": msgspec.json.decode(await backend.cluster.request("status", "")),
        "conditions.json": backend.conditions(),
        "workers.json": [worker_answer(view, loads).model_dump(mode="json") for view in workers],
    }
    only = nodes.replace(",", " ").split()
    archive = await backend.collect_diagnostics(only, workers, documents)
    return Response(archive, media_type="application/gzip", headers={"Cache-Control": "no-store"})
