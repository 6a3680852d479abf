"""Takes a capture with `capture_script.py`, reads it, and keeps it private."""

from __future__ import annotations

import base64
import gzip
import os
import re
import shlex
import subprocess
import zlib
from pathlib import Path
from typing import Any, Literal

import msgspec
from msgspec import Struct

from grampus.errors import Refused, UsageError
from grampus.importers.airflow import capture_script
from grampus.sdk.checkout.file_rule import FileRule
from grampus.sdk.checkout.git import find_repository
from grampus.sdk.loading.dag_files import find_airflow_root, head_of

_TIMEOUT_S = 900
_LINE = re.compile(capture_script.MARK.encode() + rb"([\w+/=]+)")
_EXAMPLE = "'docker compose exec airflow-scheduler python'"


class Package(Struct, frozen=True):
    name: str
    version: str
    requires: tuple[str, ...] = ()
    programs: tuple[str, ...] = ()
    #: Where it was installed from, unless that was an index.
    folder: str = ""
    url: str = ""
    #: A copy of such a package, unless it is large or editable.
    wheel_name: str = ""
    wheel: bytes = b""


class Dag(Struct, frozen=True):
    file: str = ""
    is_paused: bool = False
    #: The logical date after which Airflow's scheduler would continue.
    last_run: str | None = None
    unfinished: int = 0


class Capture(Struct, frozen=True):
    grampus_capture: Literal[1]
    at: int
    airflow: str
    python: tuple[int, int]
    home: str
    dags_folder: str
    plugins_folder: str
    #: Whether `env` and `settings` are the scheduler's, rather than a shell's.
    saw_scheduler: bool = False
    has_mail_server: bool = True
    python_path: tuple[str, ...] = ()
    #: The Python files in each folder, by which it can be found in the repository.
    folders: dict[str, list[str]] = {}
    packages: tuple[Package, ...] = ()
    indexes: tuple[str, ...] = ()
    #: The virtual environments in the home, such as one for dbt.
    environments: dict[str, list[Package]] = {}
    settings: dict[str, dict[str, str]] = {}
    env: dict[str, str] = {}
    #: Variables that were left out, because they repeat Airflow's own keys.
    withheld: tuple[str, ...] = ()
    #: Settings of Airflow's servers that the project's code names, as names of variables.
    server_settings: tuple[str, ...] = ()
    #: What the installation has added to PATH.
    program_folders: tuple[str, ...] = ()
    #: For variables that name a file with credentials, its content.
    key_files: dict[str, str] = {}
    variables: dict[str, str] = {}
    connections: dict[str, dict[str, Any]] = {}
    pools: dict[str, dict[str, int]] = {}
    dags: dict[str, Dag] = {}
    queues: tuple[str, ...] = ()


def script() -> bytes:
    return Path(capture_script.__file__).read_bytes()


def is_capture(path: Path) -> bool:
    return b'"grampus_capture"' in head_of(path)


def read_capture(path: Path) -> Capture:
    try:
        return msgspec.json.decode(path.read_bytes(), type=Capture)
    except OSError as error:
        raise UsageError(f"{path} can't be read: {error.strerror}") from None
    except msgspec.DecodeError as error:
        raise UsageError(f"{path} isn't a complete capture ({error}): take it again") from None


def take_capture(command: str, path: Path) -> Capture:
    """`command` starts Airflow's Python. The script is an argument, so that it doesn't matter
    whether the command passes on stdin or allocates a terminal."""
    if path.exists() and not is_capture(path):
        raise UsageError(f"{path} exists and isn't a capture: name another file")
    if not os.access(path.parent, os.W_OK):
        raise UsageError(f"{path.parent} isn't a folder in which you can write")
    packed = base64.b64encode(zlib.compress(script())).decode()
    code = f"import base64,zlib;exec(zlib.decompress(base64.b64decode('{packed}')))"
    try:
        words = shlex.split(command)
        # ssh hands its arguments to a shell.
        code = shlex.quote(code) if "ssh" in (Path(word).stem for word in words) else code
        done = subprocess.run([*words, "-c", code, "-"], stdout=subprocess.PIPE, timeout=_TIMEOUT_S)
    except subprocess.TimeoutExpired:
        raise Refused(f"the capture didn't end within {_TIMEOUT_S // 60} minutes") from None
    except (OSError, ValueError) as error:
        raise UsageError(f"--capture takes a command such as {_EXAMPLE}: {error}") from None
    try:
        data = gzip.decompress(base64.b64decode(b"".join(_LINE.findall(done.stdout))))
    except (OSError, ValueError, EOFError, zlib.error):
        data = b""
    if done.returncode or not data:
        # With a terminal, errors arrive on stdout too.
        said = _LINE.sub(b"", done.stdout).decode(errors="replace").strip().splitlines()[-1:]
        text = (
            f"nothing was captured: the command has to start Airflow's Python, as {_EXAMPLE} does"
        )
        raise Refused(". Its last line was: ".join([text, *said]))
    keep_private(path, Path.cwd())
    capture_script.write_private(path, data)
    return read_capture(path)


def keep_private(path: Path, root: Path) -> None:
    """Keeps a capture from other users, from git, and from the deployments of `root`."""
    path = path.resolve()
    if path.exists() and path.stat().st_mode & 0o077:
        path.chmod(0o600)
    top = find_repository(path.parent) or find_airflow_root(path.parent) or root.resolve()
    if not path.is_relative_to(top):
        return
    if FileRule(top).is_tracked(path):
        raise UsageError(f"git tracks {path}, which has passwords: run `git rm --cached` on it")
    line = "/" + re.sub(r"([*?\[\\ ])", r"\\\1", path.name)
    file = path.with_name(".gitignore")
    file.write_bytes(with_line(file.read_bytes() if file.exists() else b"", line))


def with_line(data: bytes, line: str) -> bytes:
    """Returns the content of a file such as .gitignore, with `line` added if it is missing."""
    if line.encode() in data.splitlines():
        return data
    return data + b"\n" * (data[-1:] not in b"\n") + line.encode() + b"\n"
