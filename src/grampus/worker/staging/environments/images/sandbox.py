"""Builds the bubblewrap command that runs an attempt in an exported image.

It makes only a mount namespace, and without root a user namespace. So the command stays an ordinary
descendant of its shim, with its environment, descriptors, cgroup and the machine's network. TERM
ends bubblewrap itself at once; the command gets the signal too, becomes a child of the shim, and
has its grace. Values of a task are never arguments, because all users can read those.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from msgspec import Struct

from grampus.domain.training.images import Mount
from grampus.tasks.failure import TaskFailure
from grampus.worker.staging.environments.images.gpu_driver import GpuDriver
from grampus.worker.staging.environments.images.home import copy_home
from grampus.worker.staging.environments.images.image_files import (
    NETWORK_FILES,
    PACKAGES,
    add_mount_point,
    home_of,
    on_disk,
    resolve,
)

_OWN, _DRIVER = "/.grampus", "/.grampus/driver"
_DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
#: Variables of the worker about its own software, which an image doesn't have.
_OF_MACHINE = ("PATH", "HOME", "SHELL", "LANG", "LC_", "VIRTUAL_ENV", "TMPDIR", "LD_")
#: Variables of an image that would break bubblewrap and the worker's Python, which run before it.
_ONLY_INSIDE = ("LD_", "PYTHONHOME", "PYTHONPATH")


class Bubblewrap(Struct, frozen=True):
    program: str
    #: Whether it can lay a writable layer over an image. Otherwise images are read-only.
    has_overlay: bool


class Image(Struct, frozen=True):
    """An exported image, as one attempt uses it."""

    #: Names the image and the scratch folder in the journal.
    claim: str
    root: Path
    #: Its `ENV`.
    variables: dict[str, str]
    #: A folder on the disk for temporary files and caches. `enter` creates it.
    scratch: Path
    bubblewrap: Bubblewrap
    #: Its name with its digest, and why it may be outdated, for the report.
    description: str = ""
    warning: str = ""

    @property
    def path(self) -> str:
        return self.variables.get("PATH") or _DEFAULT_PATH


def base_variables(
    image: Image, worker: Mapping[str, str], mounts: Iterable[Mount], driver: GpuDriver
) -> dict[str, str]:
    """Returns the variables of an attempt before those of its task. `worker` are those of attempts
    without an image. One that names a path is kept only if that is mounted."""
    shared = [each.path for each in mounts]
    kept = {
        name: text
        for name, text in worker.items()
        if not name.startswith(_OF_MACHINE)
        and (not text.startswith("/") or any(Path(text).is_relative_to(path) for path in shared))
    }
    own = {n: text for n, text in image.variables.items() if not n.startswith(_ONLY_INSIDE)}
    gpus = {name: text for name, text in kept.items() if name.endswith("_VISIBLE_DEVICES")}
    fixed = {"PATH": image.path, "HOME": home_of(image.variables)}
    return {**kept, **own, **driver.variables, **gpus, **fixed}


def enter(
    image: Image,
    mounts: Sequence[Mount],
    packages: Mapping[str, str],
    driver: GpuDriver,
    declared: Iterable[str],
    moved: Iterable[tuple[str, str]] = (),
) -> list[str]:
    """Returns bubblewrap with its options; the command follows after `--`.

    `packages`: paths of Grampus and what it imports, by name. `declared`: names of the variables
    that the task sets. `moved`: folders, each with the path at which the command sees it. Raises
    TaskFailure, and OSError if the disk is full."""
    root, argv = image.root, [image.bubblewrap.program, "--new-session"]
    if image.bubblewrap.has_overlay:
        # In memory: the end of a layer on the disk would wait until the whole disk is synced.
        argv += ["--overlay-src", str(root), "--tmp-overlay", "/"]
    else:
        argv += ["--ro-bind", str(root), "/", *_writable_home(image)]

    def bind(option: str, source: str, target: str) -> None:
        if not image.bubblewrap.has_overlay:
            try:
                add_mount_point(root, target, is_folder=os.path.isdir(source))
            except (FileExistsError, NotADirectoryError):
                raise TaskFailure(f"mounts: a part of {target} is a file in the image") from None
        argv.extend((option, source, resolve(root, target)))

    bind("--dev-bind", "/dev", "/dev")
    bind("--bind", "/proc", "/proc")
    bind("--bind", "/sys", "/sys")
    for target in ("/tmp", "/var/tmp", f"{home_of(image.variables)}/.cache"):
        if target.endswith("tmp") or not _has_files(root, target):
            folder = image.scratch / target.strip("/").replace("/", "-")
            folder.mkdir(parents=True, exist_ok=True)
            folder.chmod(0o1777 if target.endswith("tmp") else 0o700)
            bind("--bind", str(folder), target)
    for path in filter(os.path.exists, NETWORK_FILES):
        bind("--ro-bind", path, path)
    for target, source in driver.files.items():
        bind("--ro-bind", source, target)
    for target, source in driver.devices.items():
        argv += ["--dev-bind", source, target]
    for mount in sorted(mounts, key=lambda each: each.path.count("/")):
        if not os.path.exists(mount.path):
            raise TaskFailure(f"mounts: {mount.path} does not exist on this worker")
        bind("--ro-bind" if mount.is_read_only else "--dev-bind", mount.path, mount.path)
    for source, target in moved:
        bind("--bind", source, target)
    add_mount_point(root, _OWN, is_folder=True)
    argv += ["--tmpfs", _OWN, *_links(packages, driver.libraries)]
    inside = {n: text for n, text in image.variables.items() if n.startswith(_ONLY_INSIDE)}
    if driver.libraries:
        inside["LD_LIBRARY_PATH"] = with_driver(inside.get("LD_LIBRARY_PATH", ""))
    for name in sorted(inside.keys() - set(declared)):
        argv += ["--setenv", name, inside[name]]
    return argv


def _writable_home(image: Image) -> list[str]:
    home = resolve(image.root, home_of(image.variables))
    source, copy = on_disk(image.root, home), image.scratch / "home"
    if home == "/" or (left := copy_home(source, copy)) is None:
        return []
    options = ["--bind", str(copy), home]
    for path in left:
        options += ["--ro-bind", str(source / path), f"{home}/{path}"]
    return options


def with_driver(library_path: str) -> str:
    """Returns a value of `LD_LIBRARY_PATH` that also leads to the GPU driver."""
    return f"{library_path}:{_DRIVER}".lstrip(":")


def _has_files(root: Path, path: str) -> bool:
    """Returns True if a mount at `path` would hide something of the image."""
    found = on_disk(root, path)
    return any(found.iterdir()) if found.is_dir() else found.exists()


def _links(packages: Mapping[str, str], libraries: Mapping[str, str]) -> list[str]:
    """Returns the options for two folders of links to files of the machine. At their usual paths,
    these would hide the packages and libraries of the image."""
    links = {f"{PACKAGES}/{name}": path for name, path in packages.items()}
    links |= {f"{_DRIVER}/{name}": path for name, path in libraries.items()}
    # One mount for each folder, because a mount takes much longer than a link.
    folders = dict.fromkeys(map(os.path.dirname, links.values()))
    inside = {folder: f"{_OWN}/machine/{number}" for number, folder in enumerate(folders)}
    options = [word for pair in inside.items() for word in ("--ro-bind", *pair)]
    for link, path in links.items():
        folder, name = os.path.split(path)
        options += ["--symlink", f"{inside[folder]}/{name}", link]
    return options
