"""Routes for what expires: tokens, certificates, and the newest snapshot."""

from __future__ import annotations

from typing import Annotated

from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import WRITES, responses, unwrap_answer
from grampus.api.requests.bodies import json_body
from grampus.api.schemas.base import time_text
from grampus.api.schemas.upkeep import AuthorityAnswer, ExpiryAnswer, ExpiryLine, SnapshotAgeRequest
from grampus.domain.cluster.expiry import Expiring, find_notice
from grampus.ledger.expiry.commands import PublishAuthority, SetSnapshotAge
from grampus.ledger.expiry.queries import read_snapshot_rule

router = new_router("/api/v1", wait_until_current, tags=["cluster"])


def _line(item: Expiring, now: int) -> ExpiryLine:
    notice = find_notice(item, now)
    return ExpiryLine.of(
        item, expires=time_text(item.expires), warning=notice.text if notice else ""
    )


@router.get(
    "/cluster/expiry",
    operation_id="getExpiry",
    summary="Show when tokens and certificates expire",
)
async def get_expiry(backend: TheBackend) -> ExpiryAnswer:
    rule, now = await backend.reads.query(read_snapshot_rule), backend.clock.now()
    return ExpiryAnswer(
        items=[_line(item, now) for item in await backend.expiries.list()],
        last_snapshot=None if rule.last is None else time_text(rule.last),
        snapshot_max_age=rule.max_age or None,
    )


@router.put(
    "/cluster/expiry/snapshot",
    operation_id="setSnapshotAge",
    summary="Raise an alert when the newest snapshot is too old",
    responses=responses(*WRITES),
)
async def put_snapshot_age(
    backend: TheBackend, asked: Annotated[SnapshotAgeRequest, json_body()]
) -> None:
    command = SetSnapshotAge(backend.clock.now(), asked.max_age)
    unwrap_answer(await backend.propose(command))


@router.post(
    "/cluster/authority/renew",
    operation_id="renewAuthority",
    summary="Renew the cluster's certificate authority",
    description="It keeps its key, so join tokens and earlier copies of `ca.pem` keep working until"
    " they expire.",
    responses=responses(*WRITES, "conflict"),
)
async def renew_authority(backend: TheBackend) -> AuthorityAnswer:
    # Imported here, because a node without TLS doesn't load the library.
    from grampus.rpc.certificates import validity

    certificate = backend.expiries.reissue_authority()
    command = PublishAuthority(backend.clock.now(), certificate)
    unwrap_answer(await backend.propose(command))
    await backend.barrier()
    await backend.expiries.adopt_authority()
    expires = time_text(validity(certificate)[1])
    return AuthorityAnswer(certificate=certificate.decode(), expires=expires)
