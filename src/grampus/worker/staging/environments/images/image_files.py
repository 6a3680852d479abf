"""Finds and changes files in the folder of an exported image.

A link in an image may be absolute, and would then lead to the files of the worker's machine. So
every path goes through `resolve`.
"""

from __future__ import annotations

import errno
import os
import pwd
import sys
from pathlib import Path

#: Where an attempt finds Grampus and the packages that it needs.
PACKAGES = "/.grampus/python"
#: Files that an attempt gets from the machine, because it uses the machine's network.
NETWORK_FILES = ("/etc/resolv.conf", "/etc/hosts")
_MAX_LINKS = 40


def resolve(root: Path, path: str) -> str:
    """Returns an absolute path of the image without links. It doesn't have to exist."""
    done: list[str] = []
    todo, links = path.split("/")[::-1], 0
    while todo:
        part = todo.pop()
        if part == "..":
            del done[-1:]
        elif part in ("", "."):
            continue
        elif (found := root.joinpath(*done, part)).is_symlink():
            if (links := links + 1) > _MAX_LINKS:
                raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), path)
            target = os.readlink(found)
            done = [] if target.startswith("/") else done
            todo += target.split("/")[::-1]
        else:
            done.append(part)
    return "/" + "/".join(done)


def on_disk(root: Path, path: str) -> Path:
    """Returns where a path of the image is on the worker."""
    return root / resolve(root, path)[1:]


def add_mount_point(root: Path, path: str, *, is_folder: bool) -> None:
    """Creates an empty folder or file, unless the image has one."""
    found = on_disk(root, path)
    if not found.exists():
        (found if is_folder else found.parent).mkdir(parents=True, exist_ok=True)
        if not is_folder:
            found.touch()


def home_of(variables: dict[str, str]) -> str:
    """Returns the home folder of attempts. Most images are built as root, and have their settings
    and caches there."""
    home = variables.get("HOME", "")
    return home if home.startswith("/") else "/root"


def with_home(root: Path, variables: dict[str, str], user: str) -> dict[str, str]:
    """Returns the variables of an image, with the home folder of its `USER` unless it sets one."""
    name, users = user.partition(":")[0], on_disk(root, "/etc/passwd")
    if not name or not users.is_file():
        return variables
    for line in users.read_text(errors="replace").splitlines():
        match line.split(":"):
            case [login, _, uid, _, _, home, *_] if name in (login, uid):
                if home != "/" and on_disk(root, home).is_dir():
                    return {"HOME": home, **variables}
    return variables


def adapt(root: Path, variables: dict[str, str]) -> None:
    """Prepares a new export for attempts. `variables` are those of the image."""
    on_disk(root, home_of(variables)).mkdir(parents=True, exist_ok=True)
    for path in NETWORK_FILES:
        add_mount_point(root, path, is_folder=False)
    # ssh, git and PyTorch fail for a user without a name.
    users, uid = on_disk(root, "/etc/passwd"), os.geteuid()
    lines = users.read_bytes().splitlines() if users.is_file() else []
    if not any(line.split(b":")[2:3] == [b"%d" % uid] for line in lines):
        try:
            name = pwd.getpwuid(uid).pw_name
        except KeyError:
            name = "grampus"
        lines.append(f"{name}:x:{uid}:{os.getegid()}::{home_of(variables)}:/bin/sh".encode())
        users.write_bytes(b"\n".join(lines) + b"\n")


def connect_python(root: Path, programs: list[str]) -> None:
    """Lets the Pythons in these folders of the image import Grampus after their own packages, if
    they have the worker's minor version. Compiled packages don't work with any other."""
    version = "python{}.{}".format(*sys.version_info[:2])
    for folder in programs:
        library = f"{os.path.dirname(folder.rstrip('/'))}/lib/{version}"
        if not on_disk(root, library).is_dir():
            continue
        for site in ("site-packages", "dist-packages"):  # Debian's Python reads the second one.
            link = on_disk(root, f"{library}/{site}/zz_grampus_worker.pth")
            if not link.exists():
                link.parent.mkdir(parents=True, exist_ok=True)
                link.write_text(f"{PACKAGES}\n")
