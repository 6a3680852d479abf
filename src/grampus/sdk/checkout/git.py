"""Asks git about a checkout. Without git, or outside of a repository, nothing is known."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
from pathlib import Path

from grampus.domain.definition.origin import (
    MAX_ANCESTORS,
    MAX_FIRST_COMMITS,
    TEXT_LIMIT,
    Checkout,
    Repository,
)
from grampus.errors import UsageError

_TIMEOUT_S = 60
#: CI systems check out a commit without its branch, and name the branch in one of these.
_BRANCH_VARIABLES = (
    "GITHUB_HEAD_REF", "GITHUB_REF_NAME", "CI_COMMIT_REF_NAME", "BRANCH_NAME", "CIRCLE_BRANCH",
    "BUILDKITE_BRANCH", "BITBUCKET_BRANCH",
)  # fmt: skip
#: Git sets these for its hooks. They would make it take any folder for the top of the checkout.
_HOOK_VARIABLES = ("GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE")
_VERSION_FROM_GIT = re.compile(rb"setuptools.scm|hatch.vcs|source\s*=\s*.scm")
_SUBMODULE = "160000"
_SUBMODULE_PATH = re.compile(rb'^[ \t]*path[ \t]*=[ \t]*"?(.+?)"?[ \t\r]*$', re.MULTILINE)


def find_repository(folder: Path) -> Path | None:
    """Returns the top folder of the repository around the absolute path `folder`."""
    return next((each for each in (folder, *folder.parents) if os.path.exists(each / ".git")), None)


def _run(folder: Path, *arguments: str) -> str:
    env = {name: value for name, value in os.environ.items() if name not in _HOOK_VARIABLES}
    done = subprocess.run(
        ["git", "--no-optional-locks", *arguments], cwd=folder, env=env, stdin=subprocess.DEVNULL,
        capture_output=True, timeout=_TIMEOUT_S, check=True,
    )  # fmt: skip
    return os.fsdecode(done.stdout)


def _git(folder: Path, *arguments: str) -> str | None:
    """Returns the output of a command, or None if it fails."""
    if find_repository(folder) is None:
        return None
    try:
        return _run(folder, *arguments)
    except (OSError, subprocess.SubprocessError):
        return None


def check_repository(folder: Path) -> list[str]:
    """Returns a note if `folder` is in a repository that git cannot read. Raises UsageError if git
    distrusts its owner, as it often does in a container."""
    if (top := find_repository(folder)) is None:
        return []
    try:
        _run(folder, "rev-parse", "--git-dir")
    except FileNotFoundError:
        cause = "git is not installed"
    except (OSError, subprocess.SubprocessError) as error:
        if b"safe.directory" in (getattr(error, "stderr", None) or b""):
            raise UsageError(
                f"{top} belongs to another user, so git does not say which commit this is and which"
                " files to leave out. If you trust it, run: git config --global --add"
                f" safe.directory {shlex.quote(os.path.realpath(top))}"
            ) from None
        cause = f"git cannot read {top}"
    else:
        return []
    return [f"{cause}, so no commit is recorded, and tracked files are treated like new ones"]


def _submodules(folder: Path) -> list[str]:
    """Returns the submodules below `folder`, relative to it. This works without git too."""
    top = find_repository(folder) or folder
    try:
        listed = _SUBMODULE_PATH.findall((top / ".gitmodules").read_bytes())
    except OSError:
        return []
    paths = (Path(os.path.normpath(top / os.fsdecode(each))) for each in listed)
    return [
        path.relative_to(folder).as_posix()
        for path in paths
        if folder in path.parents and os.path.isdir(path) and not path.is_symlink()
    ]


def read_checkout(folder: Path) -> Checkout:
    """Returns the commit of `folder`. Only changes in and below that folder make it dirty."""
    fields = "--format=%H%x00%ct%x00%an%x00%s"
    log = _git(folder, "log", "-1", "--no-show-signature", "--encoding=UTF-8", fields)
    # A folder that its repository doesn't track is no part of the commit.
    if not log or _git(folder, "check-ignore", "-q", ".") is not None:
        return Checkout()
    commit, seconds, author, message = log.split("\0", 3)
    branch = current_branch(folder) or next(
        filter(None, map(os.environ.get, _BRANCH_VARIABLES)), ""
    )
    options = ("--porcelain", "-z", "--untracked-files=normal", "--ignore-submodules=none")
    changes = _git(folder, "status", *options, "--", ".")
    return Checkout(
        commit=commit, branch=_clean(branch), author=_clean(author), message=_clean(message),
        committed_at=int(seconds) * 1000 if seconds.isdigit() and len(seconds) < 12 else None,
        dirty=any(map(_matters, (changes or "").split("\0"))) or _has_hidden_changes(folder),
    )  # fmt: skip


def _has_hidden_changes(folder: Path) -> bool:
    """`git status` skips files that are marked assume-unchanged or skip-worktree."""
    indexed = {}
    for entry in (_git(folder, "ls-files", "-z", "-v", "--stage") or "").split("\0"):
        fields, _, name = entry.partition("\t")
        if fields.startswith(("h 100", "s 100", "S 100")) and (folder / name).is_file():
            indexed[name] = fields.split()[2]
    if not indexed:
        return False
    return (_git(folder, "hash-object", "--", *indexed) or "").split() != list(indexed.values())


def current_branch(folder: Path) -> str:
    return _target(folder, "HEAD").removeprefix("refs/heads/")


def default_branch(folder: Path) -> str:
    """Returns the main branch of the repository that this one was cloned from, or ""."""
    return _target(folder, "refs/remotes/origin/HEAD").removeprefix("refs/remotes/origin/")


def _target(folder: Path, reference: str) -> str:
    return (_git(folder, "symbolic-ref", "-q", reference) or "").strip()


def _clean(text: str) -> str:
    return os.fsencode(text).decode(errors="replace").strip()[:TEXT_LIMIT]


def _matters(change: str) -> bool:
    """Hidden files and caches that git doesn't track are never deployed."""
    is_litter = any(part.startswith((".", "__pycache__")) for part in change[3:].split("/"))
    return bool(change) and not (change.startswith("??") and is_litter)


def is_ancestor(folder: Path, commit: str, other: str) -> bool:
    """Returns True if `commit` is known to come before `other`."""
    if commit == other or not (commit.isalnum() and other.isalnum()):
        return False
    return _git(folder, "merge-base", "--is-ancestor", commit, other) is not None


def list_ancestors(folder: Path, commit: str, deployed: str) -> list[str]:
    """Returns the nearest ancestors of `commit`, including `deployed` if that is one."""
    if not commit:
        return []
    found = [deployed] if is_ancestor(folder, deployed, commit) else []
    # In a shallow clone, only the commit object itself still names its parents.
    header = (_git(folder, "cat-file", "commit", commit) or "").partition("\n\n")[0]
    found += re.findall(r"^parent (\w+)$", header, re.MULTILINE)
    found += (_git(folder, "rev-list", "--skip=1", f"-n{MAX_ANCESTORS}", commit) or "").split()
    return list(dict.fromkeys(found))[:MAX_ANCESTORS]


def read_repository(folder: Path, commit: str) -> Repository:
    """Returns what tells the project in `folder` from others. `commit` is its present one."""
    options = ("--is-shallow-repository", "--show-prefix")
    if not (commit and (text := _git(folder, "rev-parse", *options))):
        return Repository()
    is_shallow, _, prefix = text.partition("\n")
    # In a shallow clone, the oldest commits only seem to have no parents.
    first = "" if is_shallow != "false" else _git(folder, "rev-list", "--max-parents=0", commit)
    commits = tuple((first or "").split()[-MAX_FIRST_COMMITS:])
    return Repository(first_commits=commits, folder=_clean(prefix))


def ignored_paths(folder: Path) -> frozenset[str]:
    """Returns the files and folders below `folder` that git ignores, relative to it. Raises
    UsageError if git fails, because ignored files often hold secrets."""
    options = ("--others", "--ignored", "--exclude-standard", "--directory", "-z")
    listed = _git(folder, "ls-files", *options)
    if listed is None:
        raise UsageError(
            f"git failed or timed out while listing the ignored files in {folder}, so nothing was"
            " sent. To see why, run `git status --ignored` there"
        )
    found = {path.rstrip("/") for path in listed.split("\0")} - {"", "."}
    for name in _submodules(folder):
        if os.path.exists(folder / name / ".git") and tracked_paths(folder / name) is not None:
            found.update(f"{name}/{path}" for path in ignored_paths(folder / name))
    return frozenset(found)


def tracked_paths(folder: Path) -> list[str] | None:
    """Returns the files below `folder` that git tracks, relative to it. Returns None if git can't
    tell, or ignores the whole folder."""
    listed = _git(folder, "ls-files", "-z")
    if listed is None or (not listed and _git(folder, "check-ignore", "-q", ".") is not None):
        return None
    return listed.split("\0")[:-1]


def version_files(folder: Path) -> dict[str, bytes]:
    """Returns the file from which setuptools-scm and hatch-vcs read a version where there is no
    `.git`, if the project in `folder` uses one of them. Workers read it for pdm-backend."""
    project = folder / "pyproject.toml"
    if not (project.is_file() and _VERSION_FROM_GIT.search(project.read_bytes())):
        return {}
    if not (
        text := _git(
            folder, "log", "-1", "--no-show-signature", "--format=node: %H%nnode-date: %cI"
        )
    ):
        return {}
    if tag := _git(folder, "describe", "--tags", "--match=*[0-9]*"):
        text += f"describe-name: {tag}"
    return {".git_archival.txt": os.fsencode(text)}


def remote_url(folder: Path) -> str:
    return (_git(folder, "remote", "get-url", "origin") or "").strip()


def absent_paths(folder: Path) -> list[str]:
    """Returns what the commit has below `folder` and the checkout lacks: submodules that were not
    fetched, and files outside of a sparse checkout."""
    found = []
    for line in filter(None, (_git(folder, "ls-files", "-t", "--stage", "-z") or "").split("\0")):
        state, _, path = line.partition("\t")
        if _SUBMODULE in state.split() and _is_empty(folder / path):
            found.append(path)
        elif state.startswith("S") and not os.path.exists(folder / path):
            found.append(path)
    for name in _submodules(folder):
        if _is_empty(folder / name):
            found.append(name)
        else:
            found += (f"{name}/{path}" for path in absent_paths(folder / name))
    return found


def _is_empty(folder: Path) -> bool:
    try:
        return not {*os.listdir(folder)} - {".git"}
    except OSError:
        return True


def index_entries(top: Path) -> dict[Path, tuple[str, bool]]:
    """Returns the mode of each tracked file, and whether git has given it the line ends of Windows
    only because it was checked out there."""
    found = {}
    for line in filter(None, (_git(top, "ls-files", "--stage", "--eol", "-z") or "").split("\0")):
        stage, ends, name = line.split("\t", 2)
        is_converted = ends.split()[:2] == ["i/lf", "w/crlf"] and "eol=crlf" not in ends
        found[top / name] = stage.split()[0], is_converted
    return found
