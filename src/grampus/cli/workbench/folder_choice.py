"""Decides whether the argument of `grampus workbench` is a folder of this machine, and whether that
folder may become a working copy. Nothing is written or uploaded before the user has agreed."""

from __future__ import annotations

import hashlib
import os
import shlex
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from grampus.cli.options import confirm
from grampus.cli.output import escape, note, short_size
from grampus.domain.access.caller import NODE_USER
from grampus.domain.access.notes import home_of
from grampus.domain.note_path import area_of, folder_of, read_note_path
from grampus.domain.workbench import KERNEL_KEYS, LinkedFolder, WorkerKernels
from grampus.errors import NotFound, Refused, UsageError
from grampus.system.user_folders import home_folder
from grampus.tasks.notebook.packages.users_environment import VENV, users_environment
from grampus.tasks.notebook.working_copy.places import Upload, linked_name, list_upload
from grampus.worker.installed_kernels import account_id

if TYPE_CHECKING:
    from collections.abc import Sequence

    from grampus.config import Config
    from grampus.domain.note_sync import Entry
    from grampus.sdk.client import Client

#: Maximum number of files that a folder may have to upload.
MAX_FILES = 20_000
#: Number of names in a list of files.
_SHOWN = 5
_IGNORE = "To leave files out, list them in .grampusignore, with the patterns of .gitignore"


def is_local(text: str, client: Client) -> bool:
    """Returns True if the argument names a folder of this machine, or a file in one."""
    if text.rstrip("/").rpartition("/")[2] in (".", "..") or ".." in text.split("/"):
        return True
    if not text.startswith(("./", "/")) or not text.strip("/"):
        return False
    if text.startswith("./") and (os.path.isdir(text) or _linked_above(Path(text).resolve())):
        return True
    # `/reports` and `./june.ipynb` can also be paths of notes.
    return os.path.exists(text) and not _exists(client, text.removeprefix("./"))


def find_folder(text: str) -> tuple[Path, str]:
    """Returns the folder to sync, and the path in it that the page opens. Inside a folder that was
    synced before, it is that folder. Raises UsageError."""
    path = Path(text).resolve()
    if not path.exists():
        raise UsageError(f"there is no folder {escape(text)} on this machine")
    folder = _linked_above(path) or (path if path.is_dir() else path.parent)
    return folder, "/".join(path.relative_to(folder).parts)


def _linked_above(path: Path) -> Path | None:
    return next((each for each in (path, *path.parents) if linked_name(each)), None)


def check_folder(folder: Path, config: Config) -> None:
    """Raises Refused if the folder cannot be a working copy."""
    home = home_folder(os.environ)
    if folder == folder.parent or (home is not None and home.resolve().is_relative_to(folder)):
        raise Refused(
            f"{folder} contains all your files, including keys and passwords, so it is not"
            " uploaded. Run the command in the folder of one project"
        )
    if not os.access(folder, os.R_OK | os.W_OK | os.X_OK):
        raise Refused(f"you cannot write to {folder}, so edits could not be saved there")
    if folder.is_relative_to(config.data.resolve()):
        raise Refused(f"{folder} is in the data folder of Grampus. Choose a folder of your own")


def find_worker(client: Client, folder: Path) -> LinkedFolder:
    """Returns the folder with a worker that can use it. Raises Refused if there is none."""
    live = {each.name: each for each in client.workers() if each.connected}
    for key in client.kv.range(KERNEL_KEYS.decode()):
        worker = live.get(key.key.rpartition("/")[2])
        with suppress(msgspec.DecodeError):
            account = msgspec.json.decode(key.value, type=WorkerKernels).account
            if worker is not None and not worker.draining and account == account_id():
                return LinkedFolder(str(folder), worker.name, worker.group)
    raise Refused(
        "cells can run in this folder only on a worker that runs as your user on this machine, has"
        " JupyterLab and this version of Grampus, and is not drained. There is none.\n"
        "  To start one: grampus up, or in a cluster: grampus worker start\n"
        "  To upload the files instead: grampus notebook put"
    )


def choose_name(
    client: Client,
    folder: Path,
    wanted: str | None,
    cluster: str | None,
    join: bool = False,
    person: str = NODE_USER,
) -> str:
    """Returns the folder of notes for this folder. `cluster` is the one with which it was synced
    before. Unless `join` is set, it asks for another name if notes have this one. By default it is
    in the home of `person`. Raises Refused and UsageError."""
    home = "" if person == NODE_USER else f"{home_of(person)}/"
    name = read_note_path(home + folder.name if wanted is None else wanted, "--name")
    if cluster is not None and (before := linked_name(folder)) is not None:
        again = f"delete {folder}/.grampus-copy, which has the state of the sync"
        if cluster != client.notes.cluster():
            raise Refused(f"this folder was synced with another cluster. To start over, {again}")
        if wanted is not None and name != before:
            raise Refused(f"this folder is synced as {before}. To use another name, {again}")
        return before
    if not name:
        raise UsageError("--name needs the name of a folder of notes, such as: --name churn")
    while _is_taken(client, name):
        taken = f"there are already notes at {escape(name)}"
        if _exists(client, name) and client.notes.info(name).kind == "folder":
            if join:
                break
            taken += (
                ". If they belong to this folder, as after `git clean -x` or in a new clone, run"
                " the command again with --join.\n  Otherwise,"
            )
        else:
            taken += ". Please"
        if wanted is None and sys.stdin.isatty() and sys.stderr.isatty():
            sys.stderr.write(f"{taken} enter another name for this folder: ")
            sys.stderr.flush()
            if typed := read_note_path(sys.stdin.readline().strip(), "name"):
                name = typed if "/" in typed else home + typed
                continue
        raise Refused(f"{taken} choose another name for this folder with --name NAME")
    return name


def _exists(client: Client, path: str) -> bool:
    try:
        client.notes.info(path)
    except NotFound:
        return False
    return True


def _is_taken(client: Client, name: str) -> bool:
    """Returns True unless there is nothing, or an empty folder, with this name, and no file is
    in the place of a folder above it."""
    nearest = name
    while nearest and not _exists(client, nearest):
        nearest = folder_of(nearest)
    if nearest and client.notes.info(nearest).kind != "folder":
        return True
    return nearest == name and any(client.notes.list(name))


def check_upload(folder: Path, config: Config) -> Upload:
    """Returns what would be uploaded. Raises Refused if that is too much, or includes tokens."""
    upload = list_upload(folder, MAX_FILES)
    if len(upload.files) > MAX_FILES:
        raise Refused(
            f"{folder} has more than {MAX_FILES:,} files. Run the command in the folder of one"
            f" project.\n  {_IGNORE}"
        )
    paths = [path for path, _ in upload.files]
    own = [each.resolve() for each in (config.data, config.state, config.token_file) if each]
    own += [(folder / path).parent for path in paths if path.rpartition("/")[2] == "node.toml"
            and (folder / path).with_name("blobs").is_dir()]  # fmt: skip
    for each in own:
        inner = each.relative_to(folder).as_posix() if each.is_relative_to(folder) else None
        if inner and any(f"{path}/".startswith(f"{inner}/") for path in paths):
            line = shlex.quote(f"/{inner}")
            raise Refused(
                f"{each} has tokens of Grampus, which must not be uploaded. To leave it out:\n"
                f"  echo {line} >> {shlex.quote(str(folder / '.grampusignore'))}"
            )
    return upload


def ask_to_upload(
    folder: Path,
    name: str,
    upload: Upload,
    notes: Sequence[Entry],
    yes: bool,
    person: str = NODE_USER,
) -> None:
    """Says what will be uploaded and who can read it, and asks. `notes` are those that are at
    `name` already. Exits unless the user agrees."""
    there = {each.path[len(name) + 1 :]: each for each in notes if not each.is_folder}
    equal = {path for path, _ in upload.files if path in there and _has(folder / path, there[path])}
    upload = upload._replace(files=[file for file in upload.files if file[0] not in equal])
    count, size = len(upload.files), short_size(sum(size for _, size in upload.files))
    files = f"{count:,} file{'s' * (count != 1)}"
    note(f"This uploads {files} ({size}) from {folder} as the notes in {escape(name)}/.")
    by_size = [path for path, _ in sorted(upload.files, key=lambda file: -file[1])]
    if by_size:
        note(f"  Largest first: {_listed(by_size)}")
    if ignored := _ignored_by_git(folder, by_size):
        note(f"  Uploaded although git ignores them: {_listed(ignored)}")
    if equal:
        note(f"  Same as their notes: {_listed(sorted(equal))}")
    if missing := sorted(path for path in there if not os.path.lexists(folder / path)):
        note(f"  Downloaded into this folder: {_listed(missing)}")
    if differing := [path for path in by_size if path in there]:
        note(f"  Replaced by their notes, with yours kept as conflict files: {_listed(differing)}")
    if upload.kept:
        note(f"  Not uploaded: {_listed([f'{each.path} ({each.reason})' for each in upload.kept])}")
    note("  .git, credential files, virtual environments and caches are never uploaded.")
    note(f"  {_IGNORE}.")
    if person == NODE_USER:
        note("Everyone who can open the Workbench or use the API can read and change these files.")
    elif area_of(name) == home_of(person):
        note("Only you and admins can read and change these files.")
    else:
        note(
            f"Viewers of {escape(area_of(name))}/ can read these files, and authors can change"
            " them."
        )
    note("Their changes reach this folder while the command runs, and when you run it again.")
    confirm("Upload and sync this folder?", yes)


def describe_environment(folder: Path) -> list[str]:
    """Returns what a user with a `.venv` has to know about the packages of cells."""
    if users_environment(folder) is not None:
        return [
            f"Cells use {VENV}. Scheduled runs do not: list their packages in requirements.txt or"
            " pyproject.toml"
        ]
    if (folder / VENV).is_dir():
        return [
            f"Cells do not use {VENV}, because it has no working Python with ipykernel. To use it,"
            " install ipykernel there before you open a notebook"
        ]
    return []


def _has(file: Path, entry: Entry) -> bool:
    """Returns True if a file has the content of a note."""
    with suppress(OSError), file.open("rb") as opened:
        return hashlib.file_digest(opened, "sha256").hexdigest() == entry.hash
    return False


def _listed(names: Sequence[str]) -> str:
    more = f" and {len(names) - _SHOWN:,} more" if len(names) > _SHOWN else ""
    return escape(", ".join(names[:_SHOWN])) + more


def _ignored_by_git(folder: Path, paths: Sequence[str]) -> list[str]:
    """Returns nothing outside of a repository, and without git."""
    try:
        done = subprocess.run(
            ["git", "check-ignore", "-z", "--stdin"], cwd=folder, capture_output=True, timeout=10,
            input=b"\0".join(map(os.fsencode, paths)), check=False,
        )  # fmt: skip
    except (OSError, subprocess.SubprocessError):
        return []
    return sorted(os.fsdecode(each) for each in done.stdout.split(b"\0") if each)
