"""`grampus up`: runs a single node in the foreground."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.options import (
    CheckpointDir,
    Cpu,
    DataFolder,
    Gpus,
    Labels,
    LogFormat,
    LogLevel,
    Memory,
    PassEnv,
)

if TYPE_CHECKING:
    from grampus.config import Config


def up(
    data: DataFolder = None,
    listen: Annotated[
        str | None,
        typer.Option(
            metavar="HOST:PORT",
            help="Address of the HTTP API; other nodes use the next port (default:"
            " 127.0.0.1:8470).",
        ),
    ] = None,
    slots: Annotated[
        str | None,
        typer.Option(
            metavar="N", help="Tasks that run at the same time (default: number of CPUs)."
        ),
    ] = None,
    name: Annotated[
        str | None,
        typer.Option(
            metavar="NAME", help="Name of the node (default: its last name, else the host name)."
        ),
    ] = None,
    containment: Annotated[
        str | None,
        typer.Option(
            metavar="KIND",
            help="How the processes of a task are kept together: pid-namespace, cgroup, subreaper,"
            " or auto, the first of them that works (default: auto).",
        ),
    ] = None,
    pass_env: PassEnv = None,
    gpus: Gpus = None,
    labels: Labels = None,
    memory: Memory = None,
    cpu: Cpu = None,
    checkpoint_dir: CheckpointDir = None,
    detach: Annotated[
        bool, typer.Option("--detach", help="Let running tasks continue when the node stops.")
    ] = False,
    log_level: LogLevel = None,
    log_format: LogFormat = None,
) -> None:
    """Start a node: a server and a worker in one process.

    It prints `ready URL` on stdout when it accepts work, and runs until Ctrl-C or SIGTERM. Then
    running tasks get SIGTERM and, after their grace period (default: 10s), SIGKILL, and start over
    later. To restart without that, stop it with SIGUSR1, or start it with --detach. The tasks then
    continue, and the next start with the same data folder takes them over.

    The next start in a data folder uses the same options again, except --detach and those for the
    log, unless an option or setting says otherwise.

    \b
    Example:
      grampus up --data ./data --slots 4
    """

    from grampus.cli.foreground import run_node
    from grampus.config import load_config, require_data_folder
    from grampus.processes.container import fit_to_container
    from grampus.processes.up_options import with_last_options
    from grampus.system.init_process import fork_if_init
    from grampus.system.process_log import start_logging

    said = {"data": data, "listen": listen, "slots": slots, "name": name}
    said["checkpoint_dir"] = checkpoint_dir
    said |= {"log_level": log_level, "log_format": log_format}
    offered = {"gpus": gpus, "labels": labels, "memory": memory, "cpu": cpu}
    config = load_config({**said, **offered, "containment": containment, "pass_env": pass_env})
    require_data_folder(config)
    fork_if_init()
    start_logging(config.log_level or "warning", config.log_format)
    config, restored = with_last_options(fit_to_container(config))
    run_node(_run(config, restored, detach))


async def _run(config: Config, restored: str, detach: bool) -> None:
    import sys

    from grampus.cli.foreground import detach_event, note_variables, print_hints, run_until_signal
    from grampus.cli.output import note
    from grampus.processes.up import run_up

    def ready(url: str) -> None:
        print(f"ready {url}", flush=True)
        if sys.stderr.isatty() and url.startswith("http:"):
            # Only on a terminal: the log of a service must not contain a code.
            note(f"console {_console_link(config, url)}")
        note("stop it with Ctrl-C; from another terminal try: grampus console, grampus worker list")
        print_hints(config, url)
        if url.startswith("https:"):
            note(
                f"clients on other machines connect over TLS: they need {config.data}/tls/ca.pem"
                f" (--ca or GRAMPUS_CA) and {config.data}/token (--token-file)"
            )

    # Without --name, the data folder may contain another name than the default.
    name = "" if config.sources["name"] == "default" else f" {config.name}"
    note(f"starting node{name}: data in {config.data}, {config.slots} slots")
    if restored:
        note(f"as at the last start in this folder: {restored}")
    note_variables(config)
    detaches = detach_event(detach)
    await run_until_signal(run_up(config, ready, detach=detaches), detach=detaches)


def _console_link(config: Config, url: str) -> str:
    """Returns the address that logs a browser in once."""
    from grampus.auth.login import PRINTED_CODE_LIFE_MS
    from grampus.cli.console.links import make_link
    from grampus.clock import SystemClock
    from grampus.sdk.http.discovery import read_token

    token = read_token(config.data / "token")
    return make_link(url, token, SystemClock().now(), PRINTED_CODE_LIFE_MS)
