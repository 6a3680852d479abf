"""Operations on the cluster itself: workers, servers, join tokens and snapshots."""

from __future__ import annotations

import contextlib
import io
import os
from collections.abc import Sequence
from pathlib import Path
from urllib.parse import urlencode

import msgspec

from grampus.domain.cluster.diagnostics import DIAGNOSTICS_FOLDER, DIAGNOSTICS_SUMMARY
from grampus.domain.secrets.backup_key import format_backup_key
from grampus.errors import Refused, ServerUnreachable
from grampus.http_client.transport import BACKUP_KEY, SNAPSHOT, create_private
from grampus.sdk.answers import (
    BucketSnapshot,
    ClusterInfo,
    DiagnosedNode,
    ExpiryInfo,
    FileCheck,
    HealthCondition,
    HeldWork,
    JoinToken,
    LedgerCheck,
    RenewedAuthority,
    Reservation,
    Reservations,
    ResourceQueue,
    StorageInfo,
    TokenLine,
    Worker,
)
from grampus.sdk.answers.backups import UpkeepInfo
from grampus.sdk.answers.cluster import IsolationInfo
from grampus.sdk.http.documents import API
from grampus.sdk.http.naming import segment
from grampus.sdk.operations.base import Operations

_STORAGE = f"{API}/cluster/storage"
Names = str | Sequence[str]

#: Seconds that a server may take to change the members, and to look for all stored files.
_CHANGE_S, _FILE_CHECK_S = 15, 300


class ClusterOperations(Operations):
    """Workers and servers of the cluster."""

    def workers(self) -> list[Worker]:
        """Returns all workers with their slots and their state."""
        return self._api.items("/workers", Worker)

    def resource_queue(self) -> ResourceQueue:
        """Returns the tasks that wait for memory, CPUs or GPUs, in their order."""
        return self._api.get("/workers", ResourceQueue)

    def drain_worker(self, name: str, draining: bool = True) -> Worker:
        """Drains a worker, and returns it: it gets no new tasks, and running ones continue. With
        `draining=False` it gets tasks again. Raises NotFound."""
        verb = "drain" if draining else "undrain"
        return self._api.post(f"/workers/{segment(name)}/{verb}", Worker)

    def remove_worker(self, name: str) -> None:
        """Removes a worker from the cluster. Its credentials become invalid, and it needs a new
        join token to come back. Raises NotFound."""
        self._api.do("DELETE", f"/workers/{segment(name)}", idempotent=False)

    def alarms(self) -> list[str]:
        """Returns server problems that need your attention, such as a full disk. The server
        keeps running in a degraded state. This also works on a server without workers."""
        answer = self._transport.request("GET", "/readyz", query={"for": "keys"})
        return msgspec.json.decode(answer.content, type=_Readiness).alarms

    def health(self) -> list[HealthCondition]:
        """Returns what is wrong with the cluster and what to do, errors first. The list is empty
        if all is well."""
        return self._api.get("/health", _Health).conditions

    def cluster(self) -> ClusterInfo:
        """Returns the servers of the cluster, with leader, state and advice."""
        return self._api.get("/cluster", ClusterInfo)

    def change_member(self, name: str, action: str, *, accept_loss: bool = False) -> ClusterInfo:
        """Changes the role of a server, and returns the cluster afterwards.

        `action`: "remove" takes the server `name` out of the cluster; "replace" declares it lost,
        so that a new server can join under its name and take over its vote; "transfer" makes it the
        leader.

        "remove" and "replace" raise Refused while stored files depend on the server, unless you
        `accept_loss`."""
        path = f"/cluster/members/{segment(name)}/{segment(action)}"
        query = {"accept_loss": "true"} if accept_loss else None
        return self._api.post(path, ClusterInfo, query=query, idempotent=False, work=_CHANGE_S)

    def check_files(self) -> FileCheck:
        """Finds the stored files that no server has."""
        return self._api.get("/cluster/files", FileCheck, wait=_FILE_CHECK_S)

    def begin_check(self) -> LedgerCheck:
        """Starts a comparison of the servers' ledgers: each computes a checksum at the same entry
        of the log. `ledger_check` returns the results."""
        return self._api.post("/cluster/checks", LedgerCheck, idempotent=False)

    def ledger_check(self, index: int) -> LedgerCheck:
        """Returns the results so far of the comparison at entry `index`. Raises NotFound if the
        responding server doesn't know about it."""
        return self._api.get(f"/cluster/checks/{index}", LedgerCheck)

    def reserve_groups(self, groups: Names, patterns: Names) -> Reservations:
        """Reserves groups of workers: only workflows and services that match the patterns run
        there, and they run nowhere else. Raises Refused while something contradicts that.

            client.reserve_groups("hr", "hr_*")
        """
        body = {"groups": _listed(groups), "patterns": _listed(patterns)}
        return self._api.post("/reservations", Reservations, body)

    def reservations(self) -> list[Reservation]:
        """Returns the reserved groups, with one item for each pattern."""
        return self._api.items("/reservations", Reservation)

    def unreserve_groups(self, groups: Names, patterns: Names = ()) -> None:
        """Ends the reservation of groups for some patterns, or for all. Raises NotFound."""
        query = urlencode({"group": _listed(groups), "pattern": _listed(patterns)}, doseq=True)
        self._api.do("DELETE", f"/reservations?{query}", idempotent=False)

    def join_token(
        self, role: str = "server", name: str = "", life: int = 3_600_000, group: str = ""
    ) -> JoinToken:
        """Creates a token that lets one node join the cluster.

        `role`: "server" or "worker".
        `name`: the only node that can use the token, or "" for any node.
        `life`: how long the token is valid, in milliseconds. Default: one hour.
        `group`: the only group that the worker can join. Required for a reserved group.
        """
        body = {"role": role, "name": name, "life": life, **({"group": group} if group else {})}
        return self._api.post("/cluster/tokens", JoinToken, body=body, idempotent=False)

    def reusable_join_token(self, group: str = "", life: int | None = None) -> JoinToken:
        """Creates a token that lets any number of workers join the cluster, under new names.

        `group`: the only group that they can join. Required for a reserved group.
        `life`: how long the token is valid, in milliseconds. Default: ten years.
        """
        body: dict[str, object] = {"role": "worker", "reusable": True, "group": group}
        if life is not None:
            body["life"] = life
        return self._api.post("/cluster/tokens", JoinToken, body=body, idempotent=False)

    def join_tokens(self) -> list[TokenLine]:
        """Returns all join tokens without their secrets, newest first, also used and expired
        ones."""
        return self._api.items("/cluster/tokens", TokenLine)

    def revoke_token(self, id: str) -> None:
        """Makes a join token invalid. A node that has joined with it stays. Raises NotFound."""
        self._api.do("DELETE", f"/cluster/tokens/{segment(id)}", idempotent=False)

    def save_snapshot(self, file: Path) -> int:
        """Writes a backup of the cluster's state to `file`, and returns its size in bytes. With
        `stale`, you get the responding server's own state.

        If the cluster has secrets, their key is written to `file` plus `.key`. Store it separately,
        because anyone with both files can read the secrets. No key is written if the cluster itself
        can't read some of them: see `locked` in `secrets.list()`.
        """
        size = self._transport.download(SNAPSHOT, file)
        self.save_backup_key(file.with_name(file.name + ".key"))
        return size

    def save_snapshot_to_bucket(self, key: Path | None = None) -> BucketSnapshot:
        """Writes a snapshot to the cluster's bucket. It stays complete for 14 days.

        If the cluster has secrets, you need their key to restore them. It is written to `key`.
        """
        response = self._transport.request("POST", f"{_STORAGE}/snapshots", work=3600)
        if key is not None:
            self.save_backup_key(key)
        return msgspec.json.decode(response.content, type=BucketSnapshot)

    def upkeep(self) -> UpkeepInfo:
        """Returns each server's automatic backups, and the progress of its scrub."""
        return self._api.get("/cluster/upkeep", UpkeepInfo)

    def begin_backup(self) -> UpkeepInfo:
        """Starts an automatic backup on every server. Follow it with `upkeep`."""
        return self._api.post("/cluster/upkeep/backup", UpkeepInfo)

    def begin_scrub(self) -> UpkeepInfo:
        """Makes every server check all its files for damage. Follow it with `upkeep`."""
        return self._api.post("/cluster/upkeep/scrub", UpkeepInfo)

    def isolation(self) -> IsolationInfo:
        """Returns whether workers isolate teams, and which work they don't isolate."""
        return self._api.get("/cluster/isolation", IsolationInfo)

    def set_isolation(self, mode: str) -> None:
        """Turns isolation `on` or `off`, or makes it `required`."""
        self._transport.request("PUT", f"{API}/cluster/isolation", body={"mode": mode})

    def save_diagnostics(self, file: str | Path, nodes: Names = ()) -> list[DiagnosedNode]:
        """Writes the status, settings and recent log of these nodes, or of all, to a tar.gz file.
        Returns the nodes that were asked. Those that didn't answer have a `problem`."""
        import tarfile

        query = {"nodes": (nodes if isinstance(nodes, str) else ",".join(nodes)) or None}
        path = f"{API}/cluster/diagnostics"
        content = self._transport.request("GET", path, query=query, work=120).content
        try:
            with create_private(Path(file)) as out:
                out.write(content)
        except OSError as error:
            raise Refused(f"{file} cannot be written: {error.strerror}") from error
        with tarfile.open(fileobj=io.BytesIO(content)) as archive:
            summary = archive.extractfile(f"{DIAGNOSTICS_FOLDER}/{DIAGNOSTICS_SUMMARY}")
            assert summary is not None
            return msgspec.json.decode(summary.read(), type=list[DiagnosedNode])

    def held(self) -> list[HeldWork]:
        """Returns the runs, backfills, users and webhooks that are held after a restore."""
        return self._api.items("/cluster/held", HeldWork)

    def release_held(self, ids: Sequence[str] | None) -> list[HeldWork]:
        """Releases held runs, backfills and users, or all of them for None. Raises NotFound."""
        return self._decide_held("release", ids)

    def cancel_held(self, ids: Sequence[str] | None) -> list[HeldWork]:
        """Cancels held runs and backfills, or all of them for None, without cleanup tasks."""
        return self._decide_held("cancel", ids)

    def _decide_held(self, action: str, ids: Sequence[str] | None) -> list[HeldWork]:
        body = {"all": True} if ids is None else {"ids": ids}
        return self._api.post(f"/cluster/held/{action}", _HeldList, body, idempotent=False).items

    def expiry(self) -> ExpiryInfo:
        """Returns when tokens and certificates expire, and when the last snapshot was taken."""
        return self._api.get("/cluster/expiry", ExpiryInfo)

    def set_snapshot_age(self, seconds: float | None) -> None:
        """Raises an alert whenever the newest snapshot is older than this. None turns that off."""
        body = {"max_age": round(1000 * (seconds or 0))}
        self._transport.request("PUT", f"{API}/cluster/expiry/snapshot", body=body)

    def renew_authority(self) -> RenewedAuthority:
        """Renews the cluster's certificate authority. Raises Refused on a node without TLS."""
        return self._api.post("/cluster/authority/renew", RenewedAuthority)

    def storage(self) -> StorageInfo:
        """Returns where the cluster keeps large results, files and models."""
        response = self._transport.request("GET", _STORAGE, work=60)
        return msgspec.json.decode(response.content, type=StorageInfo)

    def set_storage(self, url: str) -> StorageInfo:
        """Keeps everything over 1 MiB in a bucket. Existing data moves in the background.

        Raises Refused if the server can't use the bucket, or if another one still holds data.
        """
        response = self._transport.request("PUT", _STORAGE, body={"url": url}, work=180)
        return msgspec.json.decode(response.content, type=StorageInfo)

    def unset_storage(self, *, abandon: bool = False) -> StorageInfo:
        """Starts moving the data in the bucket back to the servers.

        With `abandon`, nothing moves, and you lose the data that only the bucket has.
        """
        query = {"abandon": "true" if abandon else None}
        response = self._transport.request("DELETE", _STORAGE, query=query)
        return msgspec.json.decode(response.content, type=StorageInfo)

    def save_backup_key(self, file: Path) -> bool:
        """Writes the key that opens the secrets in backups. Returns False, and writes nothing, if
        there are no secrets, or if the cluster cannot open them itself."""
        try:
            response = self._transport.request("GET", BACKUP_KEY)
        except Refused:
            return False
        keys = msgspec.json.decode(response.content, type=_BackupKey).keys
        if not keys:
            return False
        partial = file.with_name(file.name + ".part")
        try:
            with create_private(partial) as out:
                out.write(format_backup_key(keys).encode())
                out.flush()
                os.fsync(out.fileno())
            partial.replace(file)
        except OSError as error:
            raise Refused(f"{file} cannot be written: {error.strerror or error}") from error
        with contextlib.suppress(ServerUnreachable):  # `stale` works without a majority.
            self._transport.request("POST", f"{BACKUP_KEY}/stored")
        return True


class _BackupKey(msgspec.Struct):
    keys: list[str]

    def __repr__(self) -> str:
        return "_BackupKey()"


class _Health(msgspec.Struct):
    conditions: list[HealthCondition]


class _Readiness(msgspec.Struct):
    alarms: list[str]


def _listed(names: Names) -> list[str]:
    return [names] if isinstance(names, str) else list(names)


class _HeldList(msgspec.Struct):
    items: list[HeldWork]
