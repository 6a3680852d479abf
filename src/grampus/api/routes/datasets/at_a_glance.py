"""Routes for the graph of all datasets, and for the strip of a table's partitions."""

from __future__ import annotations

from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import responses
from grampus.api.responses import local_text
from grampus.api.rights.rights import TheRights
from grampus.api.router import may_be_heavy
from grampus.api.routes.datasets.datasets import Name, find_version
from grampus.api.schemas.dataset_overview import DatasetGraph, PartitionLoader, PartitionStrip
from grampus.system.allowance import ITEM, extend_allowance, spend

router = new_router("/api/v1", wait_until_current, tags=["datasets"])

#: With this, the server itself responds for 500 datasets or 10,000 partitions.
_EXTRA_ALLOWANCE = 45_000


@router.get(
    "/datasets:graph",
    operation_id="getDatasetGraph",
    summary="Show each dataset's state, and how data flows on to models and services",
)
@may_be_heavy
async def get_graph(backend: TheBackend, rights: TheRights) -> DatasetGraph:
    from grampus.ledger.dataset_overview.graph import read_graph

    extend_allowance(_EXTRA_ALLOWANCE)
    nodes = await backend.reads.query(read_graph, rights.visible)
    spend(ITEM * len(nodes))
    return DatasetGraph.model_validate({"nodes": nodes}, from_attributes=True)


@router.get(
    "/datasets/{name}/strip",
    operation_id="getPartitionStrip",
    summary="Show the sizes of a dataset's partitions, and the schedule that loads them",
    responses=responses("not-found"),
)
@may_be_heavy
async def get_strip(backend: TheBackend, rights: TheRights, name: Name) -> PartitionStrip:
    from grampus.ledger.dataset_overview.strip import read_strip

    if (await find_version(backend, rights, name, "latest", "")).view.depth is None:
        return PartitionStrip(sizes={}, outdated=[], missing=[], loader=None)
    extend_allowance(_EXTRA_ALLOWANCE)
    strip = await backend.reads.query(read_strip, name, rights.visible)
    if (loader := strip.loader) is None:
        return PartitionStrip.of(strip)
    tick = None if loader.tick is None else local_text(loader.tick, loader.tz)
    last = None if loader.last is None else local_text(loader.last, loader.tz)
    return PartitionStrip.of(strip, loader=PartitionLoader.of(loader, tick=tick, last=last))
