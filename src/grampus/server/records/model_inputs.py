"""Finds out what a served model calls its inputs. For a pickle, only a replica knows that."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress

import msgspec

from grampus.api.backend import BlobStore
from grampus.api.datasets.records import read_whole
from grampus.api.service_calls import ServiceCall, ServiceReply
from grampus.auth.endpoints import service_token
from grampus.datasets.records.listing import Input
from grampus.domain.model import read_manifest
from grampus.domain.service import service_path
from grampus.errors import GrampusError
from grampus.ledger.models.queries import read_version
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.ledger.services.queries.services import list_endpoints
from grampus.ledger.services.queries.views import EndpointView

#: By the version of the model.
Inputs = dict[str, tuple[Input, ...]]


class ModelInputs:
    def __init__(
        self,
        reads: RunReaders,
        blobs: BlobStore,
        key: Callable[[], bytes],
        ask: Callable[[ServiceCall], Awaitable[ServiceReply]],
    ) -> None:
        self._reads, self._blobs, self._key, self._ask = reads, blobs, key, ask

    async def find(self, service: str, known: Inputs) -> Inputs:
        """Returns the inputs of the versions that have a replica which answers."""
        views = await self._reads.query(list_endpoints)
        served = {x.model_text: x for x in views if x.workflow == service and x.is_model_server}
        found = {version: known[version] for version in served if version in known}
        for version, view in served.items():
            if version not in known:
                with suppress(GrampusError, msgspec.DecodeError, KeyError):
                    found[version] = await self._ask_replica(view)
        return found

    async def _ask_replica(self, view: EndpointView) -> tuple[Input, ...]:
        token = service_token(self._key(), view.workflow, view.token_number)
        headers = {"Authorization": f"Bearer {token}", "Grampus-Revision": str(view.version)}
        reply = await self._ask(ServiceCall(f"{service_path(view.workflow)}/example", headers))
        columns = {}
        model = view.model_text.partition("@")[0]
        if stored := await self._reads.query(read_version, model, view.model):
            signature = read_manifest(await read_whole(self._blobs, stored.manifest)).signature
            columns = {each.name: each.columns for each in signature.inputs} if signature else {}
        return tuple(
            Input(each["name"], each["datatype"], columns.get(each["name"], ()))
            for each in msgspec.json.decode(reply.body)["inputs"]
        )
