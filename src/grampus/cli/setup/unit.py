"""Writes the systemd unit of a node, and reads it back. The unit is the only record of a set-up."""

from __future__ import annotations

import re
import shlex
from collections.abc import Sequence
from pathlib import Path

from msgspec import Struct

from grampus.config import read_duration

#: The command that each role runs, and the default name of its unit.
COMMANDS = {"node": ("up",), "server": ("server", "start"), "worker": ("worker", "start")}
UNITS = {"node": "grampus", "server": "grampus-server", "worker": "grampus-worker"}
_HEADER = "# Written by `grampus setup`, which may replace it. To customize it: systemctl edit"
_STOP_TIMEOUT_S = 60
MAX_OPEN_FILES = 65536
#: The folder with a launcher for each unit that needs an AppArmor profile.
LAUNCHERS = "grampus-launchers"


class Service(Struct, frozen=True):
    """A node under systemd."""

    role: str
    unit: str
    user: str
    data: Path
    program: Path
    #: Options of every start, each as `--name=value` or `--flag`.
    options: tuple[str, ...] = ()
    #: The script through which `program` gets its AppArmor profile.
    launcher: Path | None = None


def option_name(option: str) -> str:
    return option.partition("=")[0]


def option_value(options: Sequence[str], name: str) -> str | None:
    """Returns "" for a flag, and None for an option that is missing."""
    return next((each.partition("=")[2] for each in options if option_name(each) == name), None)


def render_unit(service: Service) -> str:
    drain_s = read_duration(option_value(service.options, "--drain") or 0) // 1000
    lines = [
        f"{_HEADER} {service.unit}",
        "[Unit]",
        f"Description=Grampus {service.role}",
        "Wants=network-online.target",
        "After=network-online.target remote-fs.target",
        f"RequiresMountsFor={_quote(str(service.data))}",
        "StartLimitIntervalSec=0",
        "",
        "[Service]",
        f"User={service.user}",
        f"Environment={_quote(f'GRAMPUS_DATA={service.data}')}",
        _exec_start(service, ()),
        "Restart=always",
        "RestartSec=2",
        f"TimeoutStopSec={_STOP_TIMEOUT_S + drain_s}",
        f"LimitNOFILE={MAX_OPEN_FILES}",
    ]
    if service.role != "server":
        lines += ["KillMode=process", "OOMPolicy=continue", "Delegate=yes"]
    if service.role == "worker":
        lines.append(f"RuntimeDirectory={service.unit}")
    return "\n".join([*lines, "", "[Install]", "WantedBy=multi-user.target", ""])


def render_first_start(service: Service, options: Sequence[str]) -> str:
    """Returns a drop-in that adds options to a single start. With `--init` in the unit itself, a
    server whose disk comes back empty would create a second cluster."""
    return f"[Service]\nExecStart=\n{_exec_start(service, options)}\nRestart=no\n"


def is_generated(text: str) -> bool:
    return text.startswith(_HEADER)


def parse_unit(unit: str, text: str) -> Service | None:
    """Also reads handwritten units. Returns None unless it starts a node with `--data`."""
    settings = dict(re.findall(r"^(\w+)=(.*)$", text.replace("\\\n", " "), re.MULTILINE))
    line = settings.get("ExecStart", "").replace("%%", "%").replace("$$", "$")
    launcher = None
    try:
        program, *words = shlex.split(line)
        if Path(program).parent.name == LAUNCHERS:
            launcher = Path(program)
            program, *words = words
    except ValueError:
        return None
    for role, command in COMMANDS.items():
        given = _join_values(words[len(command) :])
        if tuple(words[: len(command)]) == command and (data := option_value(given, "--data")):
            kept = (each for each in given if option_name(each) not in ("--data", "--ready-file"))
            user = settings.get("User", "root")
            return Service(role, unit, user, Path(data), Path(program), tuple(kept), launcher)
    return None


def _join_values(words: Sequence[str]) -> list[str]:
    """Turns `--name value` into `--name=value`. The start commands take nothing but options."""
    options: list[str] = []
    for word in words:
        if options and "=" not in options[-1] and not word.startswith("-"):
            options[-1] += f"={word}"
        else:
            options.append(word)
    return options


def _exec_start(service: Service, more: Sequence[str]) -> str:
    arguments = [*COMMANDS[service.role], "--data", str(service.data), *service.options, *more]
    words = [_quote(str(service.program)), *(_quote(each.replace("$", "$$")) for each in arguments)]
    if service.launcher:
        words.insert(0, _quote(str(service.launcher)))
    if service.role == "worker":
        words.append(f"--ready-file=%t/{service.unit}/ready")
    return f"ExecStart={' '.join(words)}"


def _quote(word: str) -> str:
    if re.fullmatch(r"[\w@+=:,./-]+", word, re.ASCII):
        return word
    escaped = word.replace("\\", "\\\\").replace('"', '\\"').replace("%", "%%")
    return f'"{escaped}"'
