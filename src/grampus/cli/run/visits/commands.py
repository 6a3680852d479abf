"""The arguments of `grampus run exec`, `open` and `ssh-setup`."""

from __future__ import annotations

import os
from contextlib import closing, suppress
from pathlib import Path
from typing import Annotated

import typer

from grampus.cli.console.service_links import PrintOnly, open_by_server
from grampus.cli.options import Connect, RunArgument, find_own_run
from grampus.cli.output import note
from grampus.cli.task_names import task_name
from grampus.errors import Forbidden, NotFound, Refused, ServerUnreachable, UsageError

Task = Annotated[
    str | None,
    typer.Option(
        "--task",
        metavar="TASK",
        callback=task_name,
        help="The task, if several are running. TASK.N is an element or a rank.",
    ),
]


def exec_(
    connect: Connect,
    run: RunArgument,
    command: Annotated[
        list[str] | None,
        typer.Argument(metavar="COMMAND", help="What to run, after `--`. Default: a shell."),
    ] = None,
    task: Task = None,
    tty: Annotated[
        bool | None,
        typer.Option(
            "--tty/--no-tty",
            help="Give the command a terminal. Default: if input and output are terminals.",
            show_default=False,
        ),
    ] = None,
    # For the ProxyCommand of `ssh-setup`: the folder with the keys. ID is then USER@HOST.
    ssh: Annotated[Path | None, typer.Option(hidden=True)] = None,
) -> None:
    """Run a shell or a command in a running task or kernel.

    It gets the task's folder, variables, Python, GPUs and image, and ends with the task. Only the
    task's author and admins can do this, and in a kernel only its owner. The exit code is the
    command's."""
    from grampus.cli.run.visits.remote_command import RemoteCommand
    from grampus.system.portable import IS_WINDOWS

    if ssh is not None:
        raise typer.Exit(_carry_ssh(connect, ssh, run))
    if tty is None:
        tty = not IS_WINDOWS and all(map(os.isatty, (0, 1, 2)))
    elif tty and (IS_WINDOWS or not os.isatty(0)):
        raise UsageError("--tty needs a terminal as input, on Linux or macOS")
    id, task = _choose_task_or_kernel(connect, run, task)
    with closing(connect.transport()) as transport:
        code = RemoteCommand(transport, id, tty).run(task, command or [])
    raise typer.Exit(code)


def _carry_ssh(connect: Connect, folder: Path, destination: str) -> int:
    from grampus.cli.run.visits.remote_command import RemoteCommand
    from grampus.cli.run.visits.ssh import ServerMemory, read_login, split_host, widen_pipes
    from grampus.protocol.visits import SSH_COMMAND

    login, memory = read_login(folder, destination), ServerMemory(folder)
    connect.flags["state"] = str(folder.parent)  # It has the logins, and knows the last run.
    connect.on_transport = memory.recall
    try:
        id, task = _choose_task_or_kernel(connect, *split_host(destination), True)
    except ServerUnreachable as error:
        advice = "if the servers have moved, run `grampus run ssh-setup` again"
        raise ServerUnreachable(f"{error}\n{advice}") from None
    memory.save()
    widen_pipes()
    try:
        with closing(connect.transport()) as transport:
            return RemoteCommand(transport, id, False).run(task, [SSH_COMMAND], login)
    finally:
        memory.save()


def ssh_setup(
    connect: Connect,
    file: Annotated[
        Path | None,
        typer.Option(
            "--file", metavar="FILE", help="Your SSH configuration (default: ~/.ssh/config)."
        ),
    ] = None,
) -> None:
    """Let ssh, scp, rsync and editors connect to your running tasks and kernels.

    Run this once. It adds an Include line to your SSH configuration. Then `ssh ID.grampus` enters
    a run or kernel, and `ssh TASK.ID.grampus` one of several tasks, with the rights of `grampus run
    exec`. The worker needs the package openssh-server."""
    from grampus.cli.run.visits.ssh import set_up

    config, file = connect.config(), file or Path.home() / ".ssh" / "config"
    # An editor doesn't have the variables of this shell.
    servers = config.server
    if config.cluster_servers and not servers:
        servers = tuple(each.url for each in connect.addresses())
    given = {"server": ",".join(servers), "token-file": config.token_file, "ca": config.ca}
    options = [f"--{name}={value}" for name, value in given.items() if value]
    is_changed = set_up(config.state / "ssh", file, options)
    note(f"added an Include line to {file}" if is_changed else f"{file} is already set up")
    note("to enter your newest run: ssh last.grampus")


def open_(
    connect: Connect,
    run: RunArgument,
    port: Annotated[
        int, typer.Argument(min=1, max=65535, metavar="PORT", help="Where the task serves HTTP.")
    ],
    task: Task = None,
    print_only: PrintOnly = False,
) -> None:
    """Open a port of a running task or kernel in your browser.

    The task, or a command from `grampus run exec`, must listen on the port. Only the task's author
    and admins can do this, and the page opens only for you.

    ID can also name a kernel or terminal from `grampus kernel list`, or the path of its notebook.
    """
    from grampus.cli.run.visits.remote_command import post_patiently
    from grampus.sdk.http.naming import segment

    id, task = _choose_task_or_kernel(connect, run, task)
    again = f"grampus run open {id} {port} --task {task} --no-browser"
    with closing(connect.transport()) as transport:
        path = f"/runs/{id}/tasks/{segment(task)}/ports"
        name = post_patiently(transport, path, {"port": port})["service"]
        open_by_server(transport, name, "", print_only, again)


def _choose_task_or_kernel(
    connect: Connect, text: str, task: str | None, is_ssh: bool = False
) -> tuple[str, str]:
    from grampus.cli.kernel_choice import find_kernel
    from grampus.domain.service import ENDPOINT_TASK

    try:
        return _choose(connect, text, task, is_ssh)
    except NotFound as no_run:
        with connect() as client, suppress(NotFound, Forbidden):
            return find_kernel(client, text).run, task or ENDPOINT_TASK
        raise NotFound(f"{no_run}. For a kernel, see `grampus kernel list`") from None


def _choose(connect: Connect, run: str, task: str | None, is_ssh: bool) -> tuple[str, str]:
    """Returns the run's ID, and the given task or the only one that makes sense."""
    with connect() as client:
        found = find_own_run(client, run)
        if task is not None and not is_ssh:
            return found.id, task
        tasks = client.tasks(found.id)
    if task is not None:
        from grampus.cli.run.visits.ssh import restore_case

        return found.id, restore_case(task, [each.name for each in tasks])
    names = [each.name for each in tasks if each.state == "RUNNING" or len(tasks) == 1]
    if len(names) > 1:
        choice = "as in TASK.ID.grampus" if is_ssh else "with --task"
        raise UsageError(f"choose one of the running tasks {choice}: {', '.join(names[:20])}")
    if not names:
        raise Refused(f"run {found.id} is {found.state}, and none of its tasks is running")
    return found.id, names[0]
