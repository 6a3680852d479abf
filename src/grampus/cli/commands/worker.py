"""`grampus worker`: starts a worker, and lists, drains and removes workers."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.access import reservations
from grampus.cli.command_group import CommandGroup
from grampus.cli.deadline import TimeoutReached, WaitTimeout, deadline, wait_limit
from grampus.cli.options import (
    INTERRUPTED,
    CheckpointDir,
    Connect,
    Cpu,
    Format,
    Gpus,
    Labels,
    LogFormat,
    LogLevel,
    Memory,
    Output,
    PassEnv,
    Yes,
    confirm,
)

if TYPE_CHECKING:
    from pathlib import Path

    from grampus.cluster.shared_secret import SharedSecret
    from grampus.config import Config
    from grampus.sdk.answers.cluster import Worker
    from grampus.sdk.client import Client
    from grampus.worker.departure import Departure
    from grampus.worker.ready_file import ReadyFile
    from grampus.worker.server_selection import Address

#: Interval at which `worker drain --wait` reads the state of the worker.
POLL_INTERVAL_S = 0.5

app = CommandGroup("worker")


@app.command()
def start(
    data: Annotated[
        str | None,
        typer.Option(
            "--data",
            metavar="DIR",
            help="Data folder. Each worker needs its own, unless it is --ephemeral.",
        ),
    ] = None,
    name: Annotated[
        str | None,
        typer.Option(
            metavar="NAME", help="Name of the worker (default: its last name, else the host name)."
        ),
    ] = None,
    join: Annotated[
        str | None,
        typer.Option(
            metavar="HOST:PORT[,…]",
            help="Addresses of one or more servers, as in their --listen (default: the setting"
            " cluster.servers). After them, it tries the servers that it remembers.",
        ),
    ] = None,
    group: Annotated[
        str | None,
        typer.Option(
            metavar="GROUP", help="Worker group (default: as at the last start, else `default`)."
        ),
    ] = None,
    slots: Annotated[
        str | None,
        typer.Option(
            metavar="N",
            help="Tasks that run at the same time (default: as at the last start, else the number"
            " of CPUs).",
        ),
    ] = None,
    token_file: Annotated[
        str | None,
        typer.Option(
            metavar="FILE",
            help="File with a join token; for a `grampus up`, the file worker-credential in its"
            " data folder (default: the token in $GRAMPUS_JOIN_TOKEN). Needed only to join.",
        ),
    ] = None,
    secret_file: Annotated[
        str | None,
        typer.Option(
            metavar="FILE",
            help="Instead of a join token: file with the group's secret, as in the servers'"
            " --worker-secrets.",
        ),
    ] = None,
    containment: Annotated[
        str | None,
        typer.Option(
            metavar="KIND",
            help="How the processes of a task are kept together: pid-namespace, cgroup, subreaper,"
            " or auto, the first of them that works (default: as at the last start, else auto).",
        ),
    ] = None,
    relay: Annotated[
        str | None,
        typer.Option(
            metavar="PORT",
            help="Port at which servers reach services and notebooks on this worker (default: as at"
            " the last start, else 8473 or the next free one).",
        ),
    ] = None,
    pass_env: PassEnv = None,
    gpus: Gpus = None,
    labels: Labels = None,
    memory: Memory = None,
    cpu: Cpu = None,
    checkpoint_dir: CheckpointDir = None,
    address: Annotated[
        str | None,
        typer.Option(
            metavar="HOST",
            help="Address at which the other members of a task with `nodes` reach this machine"
            " (default: as at the last start, else the one from which it reaches its server).",
        ),
    ] = None,
    detach: Annotated[
        bool, typer.Option("--detach", help="Let running tasks continue when the worker stops.")
    ] = False,
    ephemeral: Annotated[
        bool,
        typer.Option(
            "--ephemeral",
            help="Use a temporary folder, and add a random suffix to the name. The cluster forgets"
            " the worker once it is gone.",
        ),
    ] = False,
    drain: Annotated[
        str | None,
        typer.Option(
            metavar="TIME",
            help="On SIGTERM, take no new tasks and give running ones this long to finish.",
        ),
    ] = None,
    idle_exit: Annotated[
        str | None, typer.Option(metavar="TIME", help="Stop after this long without work.")
    ] = None,
    ready_file: Annotated[
        str | None,
        typer.Option(
            metavar="FILE",
            help="Keep this file while the worker can run tasks, for a readiness probe.",
        ),
    ] = None,
    log_level: LogLevel = None,
    log_format: LogFormat = None,
) -> None:
    """Start a worker, which runs tasks for a node or a cluster.

    It prints `ready NAME` on stdout when a server has accepted it. From then on it finds the leader
    without help, and later starts need only --data.

    It runs until Ctrl-C or SIGTERM. Then running tasks get SIGTERM and, after their grace period
    (default: 10s), SIGKILL. With --detach, and after SIGUSR1 or a `kill -9`, they continue, and
    the next start with the same data folder takes them over.

    \b
    Example:
      grampus worker start --data ./w1 --join 10.0.0.1:8470 --token-file token
    """
    import os
    from pathlib import Path

    from msgspec.structs import replace

    from grampus.cli.foreground import run_node
    from grampus.cli.worker_lifetime import data_folder, read_departure, with_suffix
    from grampus.cluster.shared_secret import read_secret
    from grampus.config import load_config
    from grampus.errors import UsageError
    from grampus.processes.container import fit_to_container
    from grampus.system.init_process import fork_if_init
    from grampus.system.process_log import start_logging
    from grampus.system.user_folders import state_folder_from_env
    from grampus.worker.last_options import read_last_options, with_last_options
    from grampus.worker.ready_file import ReadyFile

    departure = read_departure(data, ephemeral, drain, idle_exit, detach)
    probe = None if ready_file is None else ReadyFile(Path(ready_file))
    shown: str | SharedSecret = _read_join_token(token_file)
    if shown and secret_file is not None:
        raise UsageError("pass either --secret-file or a join token, not both")
    said = {"name": name, "group": group, "slots": slots, "containment": containment}
    said |= {"checkpoint_dir": checkpoint_dir, "address": address, "relay": relay}
    said |= {"log_level": log_level, "log_format": log_format}
    offered = {"gpus": gpus, "labels": labels, "memory": memory, "cpu": cpu}
    fork_if_init()
    with data_folder(data) as folder:
        config = load_config({**said, **offered, "data": folder, "pass_env": pass_env})
        start_logging(config.log_level or "info", config.log_format)
        config = fit_to_container(config)
        last = read_last_options(config.data)
        config = with_last_options(config, last)
        if ephemeral:
            config = replace(config, name=with_suffix(config.name))
        if config.sources["state"] == "default":
            # Commands in its tasks look for a node in the user's state folder, not in the worker's.
            config = replace(config, state=state_folder_from_env(os.environ))
        if secret_file is not None:
            shown = read_secret(Path(secret_file), config.group)
        servers = _servers(join, config, last.addresses)
        files = (Path(each) for each in (secret_file, token_file) if each)
        secrets = [
            each for each in files if each.is_file() and each.parent.name not in ("fd", "dev")
        ]
        run_node(_run(config, servers, shown, detach, departure, probe, secrets))


async def _run(
    config: Config,
    servers: list[Address],
    shown: str | SharedSecret,
    detach: bool,
    departure: Departure,
    ready_file: ReadyFile | None,
    secrets: list[Path],
) -> None:
    from grampus.cli.foreground import detach_event, note_variables, run_until_signal
    from grampus.cli.output import note
    from grampus.processes.worker import run_worker

    def ready() -> None:
        print(f"ready {config.name}", flush=True)

    note(
        f"starting worker {config.name}: group {config.group}, {config.slots} slots,"
        f" data in {config.data}"
    )
    note_variables(config)
    detaches = detach_event(detach)
    work = run_worker(
        config,
        servers,
        shown,
        ready,
        detach=detaches,
        departure=departure,
        ready_file=ready_file,
        secrets=secrets,
    )
    await run_until_signal(
        work, detach=detaches, can_detach=not departure.ephemeral, intercept=departure.on_signal
    )


def _servers(join: str | None, config: Config, before: list[Address]) -> list[Address]:
    """Returns the addresses at which the servers accept nodes. Raises UsageError."""
    from grampus.config import read_listen
    from grampus.errors import UsageError

    if join is None and not config.cluster_servers and before:
        return before
    if join is None and not config.cluster_servers:
        raise UsageError(
            "a worker needs the address of a server: use --join HOST:PORT, or write into"
            ' grampus.toml: cluster.servers = ["HOST:PORT"]'
        )
    if join is None:
        return [(listen.host, listen.node_port) for listen in config.cluster_servers]
    try:
        listens = [read_listen(part.strip()) for part in join.split(",") if part.strip()]
    except ValueError as error:
        raise UsageError(f"--join {join!r:.100} cannot be used: {error}") from error
    if not listens:
        raise UsageError("--join is empty: give HOST:PORT, as in the --listen of a server")
    return [(listen.host, listen.node_port) for listen in listens]


def _read_join_token(path: str | None) -> str:
    """Returns the join token in the file, else in the environment, else "". Raises UsageError."""
    import os
    from pathlib import Path

    from grampus.errors import UsageError
    from grampus.system.text_files import decode_text

    # Removed, so that no process that the worker starts inherits it.
    variable = os.environ.pop("GRAMPUS_JOIN_TOKEN", "")
    if path is None:
        return variable.strip()
    try:
        text = decode_text(Path(path).read_bytes(), path).strip()
    except OSError as error:
        raise UsageError(f"{path} cannot be read: {error}") from error
    if not text:
        raise UsageError(f"{path} is empty: it must contain a join token")
    return text


@app.command("list")
def list_(connect: Connect, output: Output = Format.text) -> None:
    """List workers with their state, load and GPUs, and the queue.

    BUSY counts slots, and ENDPOINTS counts service replicas and kernels, which use no slots.
    SILENT: the worker is not responding. TROUBLED: it cannot start tasks, and the reason is printed
    below the table. DRAINING and DRAINED: it gets no new tasks. STOPPING: it ends its tasks. ENDED:
    it was stopped. CONNECTION names the proxy or server through which it reaches the leader.

    Further tables show what tasks with `resources` have reserved, who has each GPU, and the tasks
    that wait for resources, in their order."""
    from grampus.cli.output import ago, note, print_json, print_table
    from grampus.cli.worker_resources import print_resources
    from grampus.clock import SystemClock
    from grampus.domain.cluster.worker_trouble import STOPPING

    with connect() as client:
        workers = client.workers()
        if output is Format.json:
            print_json(workers)
            return
        waiting = client.resource_queue()
    if not workers:
        note("there are no workers")
        return
    now = SystemClock().now()
    rows = []
    for each in workers:
        state = each.state if each.connected or each.state != "LIVE" else "SILENT"
        if each.draining and state == "LIVE":
            state = "DRAINING" if each.busy or each.endpoints else "DRAINED"
        if each.trouble:
            state = "STOPPING" if each.trouble == STOPPING else "TROUBLED"
        cpu = "" if each.cpu is None else f"{each.cpu}%"
        memory = "" if each.memory is None else f"{each.memory / 2**30:.1f} GiB"
        slots, endpoints = f"{each.busy}/{each.slots}", str(each.endpoints)
        confined = each.containment or "", (each.isolation or "") if each.isolation_on else "off"
        since = ago(each.silent_since or each.since, now)
        load = slots, endpoints, cpu, memory
        rows.append((each.name, state, each.group, *load, *confined, each.connection or "", since))
    head = "NAME", "STATE", "GROUP", "BUSY", "ENDPOINTS", "CPU", "FREE MEMORY", "CONTAINMENT"
    print_table((*head, "ISOLATION", "CONNECTION", "SINCE"), rows)
    print_resources(workers, waiting, now)
    for each in workers:
        if each.silent_since is not None and each.state == "LIVE" and each.busy:
            since = ago(each.silent_since, now)
            note(
                f"{each.name} last responded {since}: its attempts are UNREACHABLE, and start on"
                " other workers when their leases end, except with lease: keep; see: grampus run"
                " explain RUN"
            )
        if each.trouble and each.trouble != STOPPING:
            note(f"{each.name} cannot start tasks, and retries: {each.trouble}")
        if each.isolation_on and each.isolation_gap:
            state = "is isolated" if each.isolation == "full" else "isn't fully isolated"
            note(f"{each.name} {state}: {each.isolation_gap}")
        if each.stuck:
            note(
                f"{each.name} cannot kill the processes in {each.stuck} of its slots; see: grampus"
                " run explain RUN"
            )


WorkerName = Annotated[str, typer.Argument(metavar="NAME", help="Name of the worker.")]


@app.command()
def drain(
    connect: Connect,
    name: WorkerName,
    wait: Annotated[
        bool, typer.Option("--wait", help="Wait until nothing runs on the worker.")
    ] = False,
    timeout: WaitTimeout = None,
    end_interpreters: Annotated[
        bool,
        typer.Option("--end-interpreters", help="Stop notebook kernels. Their variables are lost."),
    ] = False,
    output: Output = Format.text,
) -> None:
    """Stop giving a worker new tasks; running tasks continue.

    Its service replicas move to other workers. Notebook kernels stay until someone stops them. The
    worker stays drained, even after a restart, until `grampus worker undrain`. Preemptible tasks
    get their notice, and start again elsewhere.

    \b
    Example, before maintenance on a machine:
      grampus worker drain w1 --wait
    """
    from grampus.cli.output import note, print_json
    from grampus.cli.workbench.copies import files_left

    limit = wait_limit(timeout, wait)
    with connect() as client:
        worker = client.drain_worker(name)
        note(f"worker {name} gets no new tasks; undo it with: grampus worker undrain {name}")
        try:
            with deadline(limit):
                worker = _await_drain(client, worker, wait, end_interpreters)
        except TimeoutReached:
            note(f"worker {name} is still busy; to wait again: grampus worker drain {name} --wait")
            raise typer.Exit(INTERRUPTED) from None
        for line in files_left(client, name):
            note(line)
    if output is Format.json:
        print_json(worker)


def _await_drain(client: Client, worker: Worker, wait: bool, end_interpreters: bool) -> Worker:
    """Says what stays on a drained worker. With `wait`, returns when nothing runs there."""
    from msgspec.structs import replace

    from grampus.cli.output import note
    from grampus.sdk.http.waiting import RepeatedRead

    name = worker.name
    told: set[str] = set()
    list_workers = RepeatedRead(client.workers)
    handle_interpreters = RepeatedRead(
        lambda: _handle_interpreters(client, name, end_interpreters, told)
    )
    while worker.endpoints or (wait and worker.busy):
        interpreters = handle_interpreters()
        if worker.endpoints > interpreters and "" not in told:
            told.add("")
            if any(_takes_tasks(each) for each in list_workers()):
                note("service replicas stop once other workers have replaced them")
            else:
                note(
                    "service replicas stay, because no other worker can replace them: start one,"
                    " or stop the services"
                )
        if not wait:
            break
        time.sleep(POLL_INTERVAL_S)
        # An ephemeral worker that has left is no longer listed.
        gone = replace(worker, state="ENDED", connected=False, busy=0, endpoints=0)
        worker = next((w for w in list_workers() if w.name == name), gone)
    return worker


def _takes_tasks(worker: Worker) -> bool:
    return worker.connected and worker.state == "LIVE" and not worker.draining


def _handle_interpreters(client: Client, worker: str, end: bool, told: set[str]) -> int:
    """Ends the interpreters on a worker, or prints that they stay. Returns their number. `told`
    contains the ids that earlier calls have handled."""
    from msgspec.json import decode

    from grampus.cli.output import note
    from grampus.domain.service import INTERPRETER_KEYS
    from grampus.ids import run_id_of_key

    prefix = INTERPRETER_KEYS.decode()
    ids = {
        key.key.removeprefix(prefix)
        for key in client.kv.range(prefix)
        if decode(key.value)["worker"] == worker
    }
    unreachable = (each for each in client.interpreters.list() if each.state == "UNREACHABLE")
    ids |= {each.id for each in unreachable if each.worker == worker}  # They have no keys.
    for id in sorted(ids - told):
        if end:
            client.cancel(run_id_of_key(id))
            note(f"kernel {id} is ended")
        else:
            note(f"kernel {id} stays, with its variables; to stop it: --end-interpreters")
        told.add(id)
    return len(ids)


@app.command()
def remove(connect: Connect, name: WorkerName, yes: Yes = False) -> None:
    """Remove a worker from the cluster and revoke its key.

    It needs a new join token to return. Its running tasks start again on other workers when their
    leases end. To let them finish first, use: grampus worker drain NAME --wait
    """
    from grampus.cli.output import note

    confirm(
        f"Remove worker {name}? Its running tasks are lost, and start again on other workers.", yes
    )
    with connect() as client:
        client.remove_worker(name)
    note(f"worker {name} is removed, and disconnected within seconds; stop its process")


@app.command()
def undrain(connect: Connect, name: WorkerName, output: Output = Format.text) -> None:
    """Give a drained worker new tasks again."""
    from grampus.cli.output import note, print_json

    with connect() as client:
        worker = client.drain_worker(name, draining=False)
    note(f"worker {worker.name} gets new tasks again")
    if output is Format.json:
        print_json(worker)


app.command("reserve")(reservations.reserve)
app.command("unreserve")(reservations.unreserve)
app.command("reservations")(reservations.reservations)
