"""Decides who may use a stored file. Knowing its hash is not enough, because viewers see hashes.

Rule: a caller may use the files of their own definitions and models, and those whose bytes they
have sent. The receipt for an upload is a tiny blob that only servers can derive. So every server
finds it, and it is deleted with other unused blobs after a day.
"""

from __future__ import annotations

import hmac
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Annotated

from fastapi import Depends, Request

from grampus.api.backend import Backend
from grampus.api.directory import Directory
from grampus.api.rights.rights import Rights, rights_of
from grampus.domain.access.caller import NODE_USER, CallerKind
from grampus.domain.access.visible import Visible
from grampus.ids import content_hash
from grampus.ledger.access.files import find_own_files
from grampus.ledger.access.scopes import read_scope


@dataclass(frozen=True, slots=True)
class Uploads:
    """The stored files, as the caller of a request may use them."""

    rights: Rights
    backend: Backend
    directory: Directory
    #: The key from which receipts are derived.
    key: bytes
    #: What `foreign` has allowed in this request. The members of a batch share their bundle.
    _allowed: set[str] = field(default_factory=set)

    async def record(self, *hashes: str) -> None:
        """Records that the caller has sent these blobs."""
        if await self.directory.has_users():
            receipts = [self._receipt(hash, self._sender()) for hash in hashes]
            await self.backend.blobs.put_many({content_hash(r): r for r in receipts})

    async def foreign(self, hashes: Sequence[str]) -> list[str]:
        """Returns those of the blobs that the caller may not use. Treat them as missing, so that
        a client that has the file uploads it."""
        if self.rights.caller.is_admin or self._allowed.issuperset(hashes):
            return []
        backend, names = self.backend, Visible.to(self.rights.caller, self.rights.role)
        own = await backend.reads.query(find_own_files, hashes, names)
        left = await self._without_receipt([h for h in hashes if h not in own], self._sender())
        if left and self.rights.caller.kind is CallerKind.TASK:
            # `grampus model update` uploads a file for the task that it starts.
            scope = await backend.reads.query(read_scope, self.rights.caller.run)
            left = await self._without_receipt(left, scope.user)
        self._allowed.update(set(hashes).difference(left))
        return left

    async def has(self, hash: str) -> bool:
        """Like `BlobStore.has`, but False if the caller may not use the blob."""
        return not await self.foreign([hash]) and await self.backend.blobs.has(hash)

    async def _without_receipt(self, hashes: list[str], sender: str) -> list[str]:
        receipts = {hash: content_hash(self._receipt(hash, sender)) for hash in hashes}
        sizes = await self.backend.blobs.sizes(list(receipts.values())) if hashes else {}
        return [hash for hash, receipt in receipts.items() if sizes[receipt] < 0]

    def _sender(self) -> str:
        caller = self.rights.caller
        return caller.user or (f"run {caller.run}" if caller.run else NODE_USER)

    def _receipt(self, hash: str, sender: str) -> bytes:
        text = f"upload {hash} by {sender}"
        return hmac.digest(self.key, text.encode(), "sha256")


async def get_uploads(request: Request) -> Uploads:
    state = request.app.state.shared
    return Uploads(rights_of(request), state.backend, state.access, state.node_token.endpoint_key)


TheUploads = Annotated[Uploads, Depends(get_uploads)]
