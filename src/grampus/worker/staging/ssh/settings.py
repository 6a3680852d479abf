"""A script that prints the path of a file for `ssh -F`. It needs only the standard library.

That file includes copies of the user's and the machine's settings, in which `~` has become `HOME`.
OpenSSH would refuse the machine's originals in a user namespace, where root doesn't own them.
"""

from __future__ import annotations

import glob
import hashlib
import os
import re
import shlex
import sys
from contextlib import suppress
from pathlib import Path

_KEYS = ("rsa", "ecdsa", "ecdsa_sk", "ed25519", "ed25519_sk", "dsa")
#: The options whose values are local paths.
_OPTION = re.compile(r"\s*(include|\w+file|controlpath|identityagent)[\s=]+(.*)", re.IGNORECASE)
_HOME = re.compile(r"^(~|%d)(?=/)")
#: OpenSSH's own limit for nested includes.
_MAX_DEPTH = 16


def write_settings(home: Path, system: Path = Path("/etc/ssh")) -> Path:
    """Raises OSError and ValueError."""
    (own := home / ".ssh").mkdir(mode=0o700, exist_ok=True)
    lines = [*_include("config", own, home, 0), *_include("ssh_config", system, home, 0)]
    lines.append(_line("UserKnownHostsFile", own / "known_hosts"))
    keys = (own / f"id_{kind}" for kind in _KEYS)
    lines += [_line("IdentityFile", key) for key in keys if os.path.exists(key)]
    return _store(lines, home)


def _include(pattern: str, folder: Path, home: Path, depth: int) -> list[str]:
    """Returns the lines that include copies of these files. Relative paths start at `folder`."""
    if depth > _MAX_DEPTH:
        raise ValueError(f"{pattern} includes itself")
    includes = []
    for name in sorted(glob.glob(pattern, root_dir=folder)):
        with suppress(FileNotFoundError, IsADirectoryError):
            lines = os.fsdecode((folder / name).read_bytes()).splitlines()
            copy = [new for line in lines for new in _translate(line, folder, home, depth)]
            includes.append(_line("Include", _store(copy, home)))
    return includes


def _translate(line: str, folder: Path, home: Path, depth: int) -> list[str]:
    if not (found := _OPTION.match(line)):
        return [line]
    option, words = found[1], shlex.split(re.sub(r"\s#.*", "", found[2]))
    paths = [_HOME.sub(lambda _: str(home), word) for word in words]
    if option.lower() == "include":
        return [new for path in paths for new in _include(path, folder, home, depth + 1)]
    return [_line(option, *paths)]


def _line(option: str, *paths: Path | str) -> str:
    return " ".join([option, *(f'"{path}"' for path in paths)])


def _store(lines: list[str], home: Path) -> Path:
    """A file is named after its content, so that tasks can write it at the same time."""
    content = os.fsencode("\n".join([*lines, ""]))
    file = home / ".cache/grampus-ssh" / hashlib.sha256(content).hexdigest()[:16]
    if not file.exists() or file.read_bytes() != content:
        file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        draft = file.with_suffix(f".{os.urandom(8).hex()}")
        draft.touch(0o600)
        draft.write_bytes(content)
        draft.replace(file)
    return file


if __name__ == "__main__":
    try:
        sys.stdout.buffer.write(bytes(write_settings(Path.home().absolute())))
    except (OSError, ValueError) as error:
        sys.exit(f"grampus: ssh runs without the files in $HOME/.ssh: {error}")
