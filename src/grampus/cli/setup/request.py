"""Checks the command line of `grampus setup`. The start commands parse their own options."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from msgspec import Struct

from grampus.cli.setup.unit import COMMANDS, UNITS, option_name, option_value
from grampus.config import Config, read_duration, read_setting
from grampus.errors import UsageError
from grampus.system.user_folders import parse_path

_PATHS = ("data", "token_file", "secret_file", "worker_secrets", "checkpoint_dir")
_NOT_FOR_SERVICES = ("--ephemeral", "--idle-exit", "--ready-file")
_FIRST_START = ("--init", "--join")


class Request(Struct, frozen=True):
    """What the user asks for. None stands for an option that wasn't given."""

    role: str
    unit: str
    user: str | None = None
    data: Path | None = None
    #: Options of every start and of the first one, each as `--name=value` or `--flag`.
    options: tuple[str, ...] = ()
    first_start: tuple[str, ...] = ()
    token_file: Path | None = None


def read_request(
    ctx: Any, role: str, unit: str | None, user: str | None, arguments: Sequence[str]
) -> Request:
    """`arguments` are options of the role's start command. Raises UsageError."""
    unit = UNITS[role] if unit is None else unit.removesuffix(".service")
    if not re.fullmatch(r"grampus(-[a-z0-9_-]{1,24})?", unit):
        raise UsageError(
            "--unit must be `grampus-` plus up to 24 lowercase letters, digits or dashes, such as"
            " grampus-hr"
        )
    if user is not None and not re.fullmatch(r"[A-Za-z_][A-Za-z0-9_.-]{0,31}", user):
        raise UsageError(f"--user {user!r:.50} isn't the name of an account")
    given = list(_parse(ctx, role, arguments))
    names = set(map(option_name, given))
    if unfit := names.intersection(_NOT_FOR_SERVICES):
        raise UsageError(
            f"setup creates a permanent worker, so it doesn't take {min(unfit)}. For workers that"
            " come and go, see Autoscaling in the manual"
        )
    if len(names & {"--init", "--join", "--peers"}) > 1:
        raise UsageError("pass only one of --init, --join and --peers")
    if "--token-file" in names and ("--join" not in names or "--secret-file" in names):
        raise UsageError("--token-file needs --join HOST:PORT, and doesn't go with --secret-file")
    data, token_file = option_value(given, "--data"), option_value(given, "--token-file")
    special = ("--data", "--token-file", *_FIRST_START)
    return Request(
        role,
        unit,
        user,
        Path(data) if data else None,
        tuple(each for each in given if option_name(each) not in special),
        tuple(each for each in given if option_name(each) in _FIRST_START),
        Path(token_file) if token_file else None,
    )


def _parse(ctx: Any, role: str, arguments: Sequence[str]) -> Iterator[str]:
    command = ctx.find_root().command
    for word in COMMANDS[role]:
        command = command.get_command(ctx, word)
    name = " ".join(COMMANDS[role])
    values = command.make_context(name, list(arguments), parent=ctx.find_root()).params
    for parameter in command.params:
        option, value = max(parameter.opts, key=len), values.get(parameter.name)
        if value is True:
            yield option
        elif value not in (None, False):
            for each in value if parameter.multiple else [value]:
                try:
                    yield f"{option}={_check(parameter.name, str(each))}"
                except ValueError as error:
                    raise UsageError(f"{option} {str(each)!r:.100}: expected {error}") from None


def _check(name: str, value: str) -> str:
    """Returns the value as the unit needs it. Raises ValueError with what is allowed."""
    if name in Config.__struct_fields__:
        read_setting(name, value)
    elif name == "join":
        read_setting("cluster_servers", value)
    elif name == "drain":
        read_duration(value)
    if name in _PATHS:
        value = str(parse_path(value))
    if not value.isprintable():
        raise ValueError("text without line breaks or control characters")
    return value
