"""`grampus server`: runs a server of a cluster in the foreground."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.command_group import CommandGroup
from grampus.cli.options import DataFolder, LogFormat, LogLevel

if TYPE_CHECKING:
    from grampus.config import Config, Listen
    from grampus.server.bootstrap.assembly import PeerOptions
    from grampus.server.bootstrap.startup import StartOptions

app = CommandGroup("server")


@app.command()
def start(
    data: DataFolder = None,
    listen: Annotated[
        str | None,
        typer.Option(
            metavar="HOST:PORT",
            help="Address of the HTTP API; other nodes use the next port (default: as at the last"
            " start, else 127.0.0.1:8470).",
        ),
    ] = None,
    name: Annotated[
        str | None,
        typer.Option(
            metavar="NAME", help="Name of the server (default: its last name, else the host name)."
        ),
    ] = None,
    init: Annotated[
        bool,
        typer.Option(
            "--init", help="Create a new cluster, unless the folder already belongs to one."
        ),
    ] = False,
    join: Annotated[
        str | None,
        typer.Option(
            metavar="HOST:PORT[,…]",
            help="Join these servers, unless the folder already belongs to a cluster (default: the"
            " setting cluster.servers).",
        ),
    ] = None,
    token_file: Annotated[
        str | None,
        typer.Option(
            metavar="FILE",
            help="File with a join token, made by: grampus cluster token (default:"
            " $GRAMPUS_JOIN_TOKEN). Needed only to join.",
        ),
    ] = None,
    peers: Annotated[
        str | None,
        typer.Option(
            metavar="HOST[:PORT][,…]",
            help="All servers, including this one. They found a cluster once all of them respond"
            " and are empty. Needs --secret-file.",
        ),
    ] = None,
    secret_file: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="File with the random secret that all --peers share."),
    ] = None,
    worker_secrets: Annotated[
        Path | None,
        typer.Option(
            metavar="DIR",
            help="Folder with the secrets that let workers join, in one file per group, named"
            " after it.",
        ),
    ] = None,
    advertise: Annotated[
        str | None,
        typer.Option(
            metavar="HOST",
            help="Name or address at which others reach this server (default: from --listen).",
        ),
    ] = None,
    tls_names: Annotated[
        list[str] | None,
        typer.Option(
            "--tls-name",
            metavar="HOST",
            help="Add a name to the certificate, such as a load balancer's. Can be repeated.",
        ),
    ] = None,
    migrate: Annotated[
        bool,
        typer.Option(
            "--migrate",
            help="Upgrade a stopped cluster that skips a release. Start every server with it.",
        ),
    ] = False,
    log_level: LogLevel = None,
    log_format: LogFormat = None,
) -> None:
    """Start a cluster server.

    Create the cluster by starting the first server with --init. If you give it the data folder of a
    `grampus up` node, it keeps all runs and keys. The other servers join with --join. Later starts
    need only --data.

    Or give all servers the same --peers and --secret-file, at every start. They found the cluster
    together, and replace a server whose folder was emptied.

    It prints `ready URL` on stdout when a majority of the servers is connected, and runs until
    Ctrl-C or SIGTERM.

    \b
    Examples:
      grampus server start --init --data ./s1 --listen 10.0.0.1:8470
      grampus server start --data ./s2 --listen 10.0.0.2:8470 \\
          --join 10.0.0.1:8470 --token-file token
    """

    from grampus.cli.foreground import run_node
    from grampus.cli.peer_options import read_peer_options
    from grampus.config import load_config, require_data_folder
    from grampus.errors import UsageError
    from grampus.storage.data_folder import restore_privacy
    from grampus.system.init_process import fork_if_init
    from grampus.system.process_log import start_logging

    if peers is not None and (init or join or token_file):
        raise UsageError("--peers founds or joins by itself: omit --init, --join and --token-file")
    names = {"name": name, "advertise": advertise, "tls_names": tls_names or None}
    logs = {"log_level": log_level, "log_format": log_format}
    flags = {"data": data, "listen": listen, "migrate": migrate or None}
    config = load_config({**flags, **names, **logs})
    peer_options = read_peer_options(peers, secret_file, worker_secrets, config.listen.port)
    require_data_folder(config)
    fork_if_init()
    start_logging(config.log_level or "info", config.log_format)
    restore_privacy(config.data)
    run_node(_run(config, _start_options(config, init, join, token_file, peer_options)))


def _start_options(
    config: Config, init: bool, join: str | None, token_file: str | None, peers: PeerOptions | None
) -> StartOptions:
    from grampus.cluster.join_token import parse
    from grampus.errors import UsageError
    from grampus.server.bootstrap.startup import StartOptions

    if init and join:
        raise UsageError("use --init to found a cluster or --join to join one, not both")
    text = _read_token(token_file)
    servers = _addresses(join)
    others = tuple(at for at in config.cluster_servers if at != config.advertised)
    if join is None and not init:
        servers = others
    return StartOptions(init, servers, parse(text) if text else None, others, peers)


def _read_token(token_file: str | None) -> str:
    import os

    from grampus.errors import UsageError
    from grampus.system.text_files import decode_text

    if token_file is None:
        return os.environ.get("GRAMPUS_JOIN_TOKEN", "")
    try:
        return decode_text(Path(token_file).read_bytes(), token_file).strip()
    except OSError as error:
        why = error.strerror
        raise UsageError(f"the token file {token_file} cannot be read: {why}") from error


def _addresses(text: str | None) -> tuple[Listen, ...]:
    from grampus.config import read_listen
    from grampus.errors import UsageError

    try:
        return tuple(read_listen(part.strip()) for part in (text or "").split(",") if part.strip())
    except ValueError as error:
        raise UsageError(f"--join {text}: {error}") from None


async def _run(config: Config, plan: StartOptions) -> None:
    """Runs the server until SIGINT or SIGTERM, then returns normally."""
    import asyncio
    import gc
    import signal
    import sys

    from grampus.cli.foreground import note_stopped, print_hints
    from grampus.cli.missing_raft import describe_old_raft, install_advice
    from grampus.cli.output import note
    from grampus.errors import UsageError
    from grampus.processes.exit_timer import ExitTimer

    if problem := describe_old_raft(sys.executable):
        raise UsageError(problem)
    # Imported objects are never freed. Scanning them for garbage takes a fifth of the start time.
    gc.disable()
    try:
        from grampus.processes.server_main import run_server
    except ModuleNotFoundError as error:
        if error.name != "grampus_raft":
            raise
        raise UsageError(
            "a server of a cluster needs grampus_raft, which is not installed (`grampus up` does"
            f" not need it). To install it, {install_advice(sys.executable)}"
        ) from None
    gc.freeze()
    gc.enable()

    def ready(url: str) -> None:
        print(f"ready {url}", flush=True)
        note(
            "stop it with Ctrl-C; see the cluster with: grampus cluster status, or in a browser:"
            " grampus console"
        )
        print_hints(config, url)

    node = asyncio.current_task()
    assert node is not None
    cancel = node.cancel
    stopped = False

    def stop() -> None:
        nonlocal stopped
        if not stopped:
            stopped = True
            cancel()
            note("stopping")
            ExitTimer(lambda text: note(f"error: {text}")).start()

    loop = asyncio.get_running_loop()
    for number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(number, stop)
    if "default" in (config.sources["name"], config.sources["listen"]):
        # The data folder may contain another name and address than the defaults.
        note(f"starting the server of {config.data}")
    else:
        note(f"starting server {config.name} at {config.listen}: data in {config.data}")
    try:
        await run_server(config, plan, ready, lambda what: note(f"waiting: {what}"))
    except asyncio.CancelledError:
        if not stopped:
            raise
    if stopped:
        note_stopped()
