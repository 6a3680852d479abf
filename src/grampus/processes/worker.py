"""Runs the process of `grampus worker start`: a worker, whose warden is a process of its own.

The process opens its data folder, joins the cluster if it has not yet, and starts the worker.
`ready` is called when a server has registered the worker. A worker has no API. It manages running
attempts even while it is connected to no server. When it stops, attempts get their grace period,
their last reports are sent, then everything is closed.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import socket
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

import msgspec
from msgspec.structs import replace

from grampus.clock import SystemClock
from grampus.cluster.monitor import keep_registered, worker_key
from grampus.cluster.server_side.key_handler import KEYS
from grampus.cluster.shared_secret import SharedSecret
from grampus.config import Config
from grampus.domain.cluster.history import Histories
from grampus.domain.workbench import WorkerKernels, kernels_key
from grampus.errors import GrampusError, UsageError
from grampus.processes.exit_reason import exit_error
from grampus.processes.exit_timer import ExitTimer
from grampus.processes.self_description import describe_node
from grampus.processes.supervised_tasks import clear_cancellation
from grampus.protocol import PROTOCOL_VERSION, Hello
from grampus.rpc.subject import WORKER
from grampus.storage.blob_store import LocalBlobStore
from grampus.storage.data_folder import ENTROPY, WORKER_PARTS, DataFolder
from grampus.storage.machine_id import machine_id
from grampus.system import garbage_collector
from grampus.system.side_work import contained, keep_running
from grampus.system.user_folders import home_folder
from grampus.system.worker_settings import NONE
from grampus.worker.departure import Departure
from grampus.worker.driver import Worker
from grampus.worker.endpoints.relay import Relay
from grampus.worker.installed_kernels import account_id, installed_kernels
from grampus.worker.joining import ClusterAccess, ensure_joined, make_rejoin
from grampus.worker.last_options import LastOptionsFile, servers_to_try
from grampus.worker.link.api_port import ApiPort
from grampus.worker.link.routes import Routes
from grampus.worker.offer import Offer
from grampus.worker.ready_file import ReadyFile
from grampus.worker.rejoining import keep_valid, rejoin_if_invalid
from grampus.worker.release.keeper import keep_release
from grampus.worker.seen_history import load_histories
from grampus.worker.server_selection import Address

log = logging.getLogger("grampus.worker")

#: How long the worker's keys wait for its first registration, in seconds.
FIRST_REGISTRATION_S = 5.0


async def run_worker(
    config: Config,
    given: Sequence[Address],
    credential: str | SharedSecret,
    ready: Callable[[], None],
    *,
    detach: asyncio.Event,
    departure: Departure,
    ready_file: ReadyFile | None = None,
    secrets: Sequence[Path] = (),
) -> None:
    """Runs a worker until it is cancelled, then stops it in order and raises CancelledError.
    Returns if `departure` has stopped it.

    `credential` is the token, secret or credential with which an empty folder joins, "" if
    it has joined. With `detach`, or after a failure, running attempts continue, and the next start
    takes them over. Raises FolderError, Refused or another GrampusError when it cannot start or
    continue. If the disk hangs during the stop, an `ExitTimer` ends the process. `secrets` are
    files that no team may read."""
    async with contextlib.AsyncExitStack() as stack:
        folder = DataFolder.open(
            config.data, machine=machine_id(), entropy=os.urandom(ENTROPY), parts=WORKER_PARTS
        )
        stack.callback(folder.close)
        servers = servers_to_try(folder.path, given)
        access = await ensure_joined(
            folder, config.name, servers, credential, os.urandom(32), departure.ephemeral
        )
        rejoin = make_rejoin(folder, config.name, servers, credential, departure.ephemeral)
        # A certificate that isn't valid yet doesn't stop the start: the clock may be set soon.
        if access.tls and access.tls.folder.ends() <= (now := SystemClock().now()):
            await rejoin_if_invalid(access.tls.folder, rejoin, now)
            access.tls.reload()
        config = _with_group(config, access.group)
        last = LastOptionsFile(config, given)
        blobs, histories = LocalBlobStore(folder.blobs), load_histories(folder.path)
        blobs.is_cache = True
        release = keep_release(folder.worker, stack)
        routes = api_port = None
        if access.tls is not None:  # Without it, all nodes are on one machine.
            hello = Hello(PROTOCOL_VERSION, "", WORKER, config.name, access.cluster, "")
            routes = Routes(servers, hello, access.tls, os.environ, folder.worker / "routes.json")
            api_port = ApiPort(routes, folder.worker / "api-port")
        worker = Worker(
            folder.worker, name=config.name, slots=config.slots, addresses=servers,
            blobs=blobs, credential=access.credential, cluster=access.cluster,
            group=config.group, warm=config.warm, containment=config.containment,
            folder_id=folder.identity.node, tls=access.tls, leased=True, histories=histories,
            on_servers=last.save, state=config.state,
            make_relay=lambda host: make_relay(config.data, host, access, config.relay),
            pass_env=config.pass_env, offer=Offer.of(config, secrets),
            ephemeral=departure.ephemeral, routes=routes, api_port=api_port,
        )  # fmt: skip
        worker.enable_diagnostics(partial(describe_node, config))
        cleanup = worker.enable_eviction()
        try:
            async with asyncio.TaskGroup() as group:
                routing = [
                    group.create_task(keep_running("reaching the servers", part.run))
                    for part in (routes, api_port)
                    if part is not None
                ]
                presence = group.create_task(
                    _present(config, servers, access, histories, worker, lambda: last.named)
                )
                background = [
                    presence,
                    group.create_task(keep_running("deleting old blobs", cleanup.run)),
                    group.create_task(keep_running("keeping the release", release.run)),
                ]
                if ready_file is not None:
                    update = partial(ready_file.run, partial(_can_run_tasks, worker))
                    background.append(group.create_task(keep_running("the ready file", update)))
                if access.tls is not None:
                    checking = partial(
                        keep_valid,
                        access.tls.folder,
                        rejoin,
                        partial(worker.reload_tls, access.tls),
                        SystemClock(),
                    )
                    background.append(group.create_task(keep_running("checking dates", checking)))
                try:
                    await _work(
                        worker, group, ready, config.kill_grace, detach, departure, presence
                    )
                finally:
                    for task in background:
                        task.cancel()
                    # It still deletes the worker's keys.
                    presence.add_done_callback(lambda _: [task.cancel() for task in routing])
        except* (GrampusError, OSError) as errors:
            raise exit_error(errors) from errors


def _can_run_tasks(worker: Worker) -> bool:
    return worker.registered.is_set() and not worker.trouble()


def _with_group(config: Config, group: str) -> Config:
    """Returns the settings with the group that the join token names, if any."""
    if not group or group == config.group:
        return config
    if config.sources["group"] != "default":
        raise UsageError(f"the join token is for the group {group}, not {config.group}")
    log.info("this worker is in the group %s, which its join token names", group)
    return replace(config, group=group)


def make_relay(folder: Path, host: str, access: ClusterAccess, port: int | None = None) -> Relay:
    """Returns the relay through which gateways of other machines reach the endpoints here. `port`
    is the setting `relay`."""
    # Imported here, because most workers have no endpoints.
    from grampus.gateway.messages import Certificate
    from grampus.gateway.supervision.relay_process import RelayProcess

    def read_certificate() -> Certificate | None:
        if access.tls is None:
            return None
        folder = access.tls.folder
        return Certificate(folder.certificate.read_bytes(), folder.key.read_bytes())

    return RelayProcess(folder, host, host, read_certificate, port)


async def _work(
    worker: Worker,
    group: asyncio.TaskGroup,
    ready: Callable[[], None],
    grace: int,
    detach: asyncio.Event,
    departure: Departure,
    presence: asyncio.Task[None],
) -> None:
    """Runs the worker until it ends or departs, or this task is cancelled. Then stops it, or
    detaches from its attempts. `presence` is the task that publishes its keys."""
    working = group.create_task(worker.run())
    registered = group.create_task(worker.registered.wait())
    departed = group.create_task(departure.wait(worker))
    try:
        await asyncio.wait((working, registered, departed), return_when=asyncio.FIRST_COMPLETED)
        if registered.done():
            garbage_collector.end_start()
            ready()
        await asyncio.wait((working, departed), return_when=asyncio.FIRST_COMPLETED)
    finally:
        clear_cancellation()
        failure = working.exception() if working.done() and not working.cancelled() else None
        ExitTimer(log.error, kind="worker", grace=grace).start(str(failure or ""))
        registered.cancel()
        departure.is_stopping = True
        has_departed = departed.done()
        departed.cancel()
        if (detach.is_set() and not has_departed) or working.done():
            worker.detach()
        else:
            if departure.ephemeral:
                presence.cancel()  # Once it has left, it can't delete its keys.
            await worker.stop(grace)
    if has_departed and (error := departed.result()):
        raise error


async def _present(
    config: Config,
    servers: Sequence[Address],
    access: ClusterAccess,
    histories: Histories,
    worker: Worker,
    named_servers: Callable[[], Sequence[Address]],
) -> None:
    """Publishes the worker and its Jupyter kernels as ephemeral keys, from which clients list
    workers and kernels."""
    hello = Hello(PROTOCOL_VERSION, KEYS, WORKER, config.name, access.cluster, access.credential)
    about = {
        "name": config.name, "host": socket.gethostname(), "pid": os.getpid(),
        "group": config.group, "slots": config.slots,
    }  # fmt: skip
    more = {}
    with contained("listing Jupyter kernels"):
        if kernels := installed_kernels(home_folder(os.environ)):
            key = kernels_key(config.group, config.name)
            more[key] = msgspec.json.encode(
                WorkerKernels(
                    kernels, account_id(), knows_users=True, offers_gpus=config.gpus != NONE
                )
            )
    # The registration tells whether the cluster is large, and so which connection the keys use.
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(FIRST_REGISTRATION_S):
            await worker.registered.wait()
    address = socket.gethostname()

    def newest_address() -> dict[str, str]:
        nonlocal address
        address = worker.local_host() or address
        return {"address": address}

    await keep_registered(
        worker_key(config.group, config.name), about, servers, lambda: hello, SystemClock(),
        os.urandom, access.tls, histories=histories, more_keys=more, workers=worker.cluster_size,
        shared=worker.shared_connection, also=newest_address, dialer=worker.dialer,
        named_servers=named_servers,
    )  # fmt: skip
