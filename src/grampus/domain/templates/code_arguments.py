"""Knows which arguments well-known programs run as code."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

from grampus.domain.templates.shell_commands import EXPANDED, Command


class _Program(NamedTuple):
    #: Patterns of its names, and of the options whose value is code.
    names: str
    options: str = "(?!)"
    is_shell: bool = False
    #: Which of the arguments that aren't options are code.
    operands: slice | None = None
    #: Pattern of its other options that take a value.
    valued: str = "(?!)"
    #: If its first operand is a script, the arguments after that are the script's own.
    takes_script: bool = False


_PROGRAMS = (
    _Program(
        "(?:ba|da|a|z|k|mk|fi|t?c)?sh|SHELL", "-[a-zA-Z]*c[a-z]*", is_shell=True,
        valued="[-+][a-z]*[oO]|--rcfile|--init-file", takes_script=True,
    ),
    _Program("su|runuser|flock|script", "-[a-z]*c|--command", is_shell=True),
    _Program("sbatch|gcloud", "--wrap|--command", is_shell=True),
    _Program("eval|watch", is_shell=True, operands=slice(None), valued="-n"),
    _Program("trap|parallel", is_shell=True, operands=slice(1), valued="-j|--jobs"),
    _Program(
        "ssh", is_shell=True, operands=slice(1, None), valued="-[AnqtTv]*[bcDEeFIiJLlmOopRSw]",
    ),
    _Program(r"(?:i?python|pypy)[\d.]*|PYTHON", "-[BEIOPSsu]*c", valued="-[WX]", takes_script=True),
    _Program(
        "perl|ruby|node|bun|Rscript|R|julia|lua", "-[alnpw]*[eE]|--eval|--print",
        valued="-[Ir]", takes_script=True,
    ),
    _Program("node", "-p", takes_script=True),
    _Program("php", "-r", valued="-d", takes_script=True),
    _Program("psql|pwsh", "-[AqtX]*c|--?[cC]ommand"),
    _Program("mysql|mariadb|hive|beeline|spark-sql|trino|cqlsh", "-[BNrs]*e|--execute"),
    _Program("clickhouse(?:-client|-local)?|snowsql|sqlcmd|mongo(?:sh)?", "-[qQ]|--query|--eval"),
    _Program("sqlite3|duckdb", "-c|-cmd|-s", operands=slice(1, None), valued="-separator|-init"),
    _Program("[gm]?awk", operands=slice(1), valued="-[vF]"),
    _Program("sed", "-[nEr]*e|--expression", operands=slice(1)),
)  # fmt: skip
_ANY_NAME = "|".join(each.names for each in _PROGRAMS)
#: Finds the name of such a program in a command, but not the suffix of `run.sh`.
PROGRAM_NAME = re.compile(rf"(?<![\w.-])(?:{_ANY_NAME})(?![\w.-])")
#: Words that can stand before the name of a program.
PREFIX = re.compile(r"\w+=.*|if|then|elif|else|while|until|do|[!{]", re.DOTALL)
#: Programs that start the command in their arguments.
_WRAPPERS = re.compile(
    "sudo|doas|env|exec|command|builtin|time|timeout|nice|ionice|nohup|setsid|stdbuf|flock|xargs"
    "|find|sshpass|docker|podman|kubectl|busybox|chroot|srun|uv|poetry|conda|pixi"
)
#: Options whose value is never a program, as in `docker run --name mysql -e …`.
_NAMING_OPTIONS = ("--name", "--user", "--hostname", "--network", "--link", "-u")
_CONTAINER_ENGINES = ("docker", "podman")


class Code(NamedTuple):
    program: str
    text: str
    is_shell: bool


def find_code(command: Command) -> Iterator[Code]:
    """Yields the texts that a command runs."""
    first, in_engine = "", False
    for at, word in enumerate(command.words):
        if PREFIX.fullmatch(word):
            continue
        name = word.rpartition("/")[2].strip(EXPANDED + "{}")
        is_started = not first or bool(_WRAPPERS.fullmatch(first))
        first = first or name
        if first in ("echo", "printf", "grep"):
            return
        option = command.words[at - 1] if in_engine else ""
        in_engine = in_engine or name in _CONTAINER_ENGINES
        if option in _NAMING_OPTIONS:
            continue
        for program in _PROGRAMS if PROGRAM_NAME.fullmatch(name) else ():
            # Anything may start `bash -c`, but a word such as `eval` is often just an argument.
            if re.fullmatch(program.names, name) and (is_started or program.operands is None):
                if name == "eval" and first not in ("eval", "command", "builtin"):
                    continue
                arguments = command.words[at + 1 :]
                if option == "--entrypoint":  # Its arguments follow the name of the image.
                    program = program._replace(takes_script=False)
                for text in _code_of(program, name, arguments, command.input):
                    yield Code(name, text, program.is_shell)


def _code_of(program: _Program, name: str, arguments: list[str], input: list[str]) -> list[str]:
    found: list[str] = []
    operands: list[str] = []
    rest = iter(arguments)
    for word in rest:
        if re.fullmatch(program.options, word):
            found.append(next((each for each in rest if not re.fullmatch(r"-[-\w]*", each)), ""))
        elif attached := re.match(rf"(?:{program.options})(?:=|(?<=^-.))(?=.*\0)", word, re.DOTALL):
            found.append(word[attached.end() :])
        elif re.fullmatch(program.valued, word):
            next(rest, "")
        elif not word.startswith("-"):
            operands.append(word)
            if program.is_shell and program.takes_script and "-s" in arguments[:1]:
                break  # The script is its input.
            if program.takes_script:
                return found
            if program.is_shell and program.operands and operands[program.operands]:
                return [" ".join([*operands, *rest][program.operands])]
    is_filter = name.endswith(("awk", "sed"))
    if program.operands and not (is_filter and (found or "-f" in arguments)):
        found += operands[program.operands]
    has_script = any(
        re.match(r"-f$|--file\b", word) or (name.startswith("python") and word.startswith("-m"))
        for word in arguments
    )
    reads_code = not (found or is_filter or name in ("gcloud", "flock") or has_script)
    return [" ".join(input)] if reads_code and input else found
