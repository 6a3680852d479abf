"""Selects the files that `grampus submit` sends, with or without git."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from grampus.domain.credential_files import find_credentials, is_hidden
from grampus.domain.workflow import Workflow
from grampus.errors import InvalidInput, UsageError
from grampus.sdk.checkout.file_rule import (
    FILES_LIMIT,
    FileRule,
    listed,
    patterns,
)
from grampus.sdk.checkout.git import absent_paths, check_repository, find_repository, version_files
from grampus.sdk.checkout.local_output import find_local_output
from grampus.sdk.checkout.mistyped_patterns import mistyped_patterns
from grampus.sdk.loading.bundle import PROJECT_LIMIT, is_lfs_pointer, pack
from grampus.sdk.loading.dag_files import has_airflow_file
from grampus.sdk.loading.project.file import read_project_file
from grampus.sdk.loading.shell_words import parts_by_folder, plain_words
from grampus.sdk.loading.unsent_paths import UnsentPaths, paths_in
from grampus.system.portable import normal_name
from grampus.system.project_root import find_root

_USE_SECRETS = (
    "a password or key, use `grampus secret put NAME`, and submit with --secret VARIABLE=NAME"
)


@dataclass
class SentFiles:
    #: None if nothing is sent.
    folder: Path | None
    #: Sizes in bytes by path, relative to `folder`.
    sizes: dict[str, int] = field(default_factory=dict)
    #: Links to folders, and to files elsewhere.
    links: list[str] = field(default_factory=list)
    #: See `Selection`.
    withheld: list[str] = field(default_factory=list)
    #: About what `local()` has written.
    notes: list[str] = field(default_factory=list)
    rule: FileRule | None = None

    def summary(self) -> str:
        count, size = len(self.sizes), _size(sum(self.sizes.values()))
        return f"sent {count} file{'s' * (count != 1)} ({size})" if count else "no files were sent"

    def refuse_unsent(self, command: Sequence[str], workflow: Workflow) -> None:
        """Raises UsageError if the command, or a Python file that it names, names a path that the
        job wouldn't find, and that isn't excluded on purpose."""
        if (folder := self.folder) is None or (rule := self.rule) is None:
            return
        sent = {folder / x for name in self.sizes for x in (Path(name), *Path(name).parents)}
        unsent = UnsentPaths(
            rule, workflow, lambda x: x in sent or rule.is_excluded(x) or rule.is_private(x)
        )
        named = []
        for part, inside in parts_by_folder(shlex.join(command)):
            base = Path(os.path.normpath(folder / inside))
            for word in plain_words(part):
                named.append(("the command", unsent.find(word, base)))
                if word.endswith(".py") and base / word in sent:
                    for text, line in paths_in(base / word):
                        named.append((f"{word}:{line}", unsent.find_in_code(text, base)))
        for place, name in named:
            if name:
                raise UsageError(
                    f"{place} names {name}, which isn't sent. If the job reads it, pass --include."
                    " If it doesn't, pass --exclude, or list it in a .grampusignore"
                    + (f". For {_USE_SECRETS}" if find_credentials(name) else "")
                )

    def remarks(self, command: Sequence[str]) -> Iterator[str]:
        """Yields what the job may miss."""
        if self.folder is None:
            return
        try:
            yield from check_repository(self.folder)
        except UsageError as error:
            yield str(error)
        if pointers := [name for name in self.sizes if is_lfs_pointer(self.folder / name)]:
            yield f"these files are only pointers until you run `git lfs pull`: {listed(pointers)}"
        yield from self.notes
        if self.links:
            yield f"these links are not sent: {listed(self.links)}"
        if hidden := [name for name in self.sizes if is_hidden(name)]:
            tops = {re.sub(r"((?:^|/)\.[^/]*/).*", r"\1", name) for name in hidden}
            yield f"sending hidden files: {', '.join(sorted(tops))}"
        if self.withheld:
            yield f"these hidden files are sent only with --include: {listed(self.withheld)}"
        if any(map(find_credentials, self.withheld)):
            yield f"for {_USE_SECRETS}"
        if absent := sorted(set(absent_paths(self.folder))):
            yield f"the job doesn't get what is missing from this checkout: {listed(absent)}"
        sent = {str(parent) for name in self.sizes for parent in (Path(name), *Path(name).parents)}
        words = [normal_name(word.rpartition("=")[2]) for word in command]
        missing = [
            word
            for word in dict.fromkeys(words)
            if word not in (*sent, ".", *self.links)
            and not os.path.isabs(word)
            and os.path.exists(self.folder / word)
        ]
        if missing:
            yield (
                f"the command names {listed(missing)}, which is not sent; --include adds ignored"
                " and hidden files, but none outside the folder"
            )
        for word in dict.fromkeys(words):
            if word in self.sizes and b"\n#SBATCH" in (self.folder / word).read_bytes():
                yield f"the #SBATCH lines of {word} are ignored: use flags such as --gpu"
        for path in map(Path, dict.fromkeys(words)):
            if path.is_absolute() and path.is_relative_to(self.folder):
                name = path.relative_to(self.folder).as_posix()
                if name in self.sizes:
                    yield f"the job looks for {path} on its worker; for your copy, write {name}"

    def pack(self) -> bytes | None:
        """Returns the bundle, or None without files. Raises InvalidInput."""
        if self.folder is None:
            return None
        paths = [self.folder / name for name in self.sizes]
        bundle, problems = pack(
            self.folder,
            paths,
            self.folder,
            generated=version_files(self.folder),
            limit=PROJECT_LIMIT,
        )
        if problems:
            raise InvalidInput(problems)
        return bundle

    def commit(self) -> str:
        """Returns a few words on the git commit of the files; "" if there is none."""
        if self.folder is None or find_repository(self.folder) is None:
            return ""
        argv = ["git", "describe", "--always", "--exclude=*", "--dirty= with changes"]
        try:
            done = subprocess.run(
                argv, cwd=self.folder, capture_output=True, timeout=10, check=True
            )
        except (OSError, subprocess.SubprocessError):
            return ""
        return f"commit {done.stdout.decode(errors='replace').strip()}"


def choose_folder(given: Path | None, no_folder: bool, *, has_patterns: bool) -> Path | None:
    """Returns the folder to send, or None. A home folder is sent only if it is named."""
    if no_folder:
        if given is not None or has_patterns:
            raise UsageError("--no-folder does not work with --folder, --include and --exclude")
        return None
    if given is not None and not given.is_dir():
        raise UsageError(f"--folder {given}: there is no such folder")
    folder = Path(os.path.realpath(given or "."))
    if given is None and folder in (Path(os.path.realpath(Path.home())), Path("/")):
        raise UsageError(
            f"this would send all of {folder}: change to your project's folder, or add --no-folder"
        )
    return folder


def select(folder: Path | None, include: Sequence[str], exclude: Sequence[str]) -> SentFiles:
    """Returns the files to send. Raises UsageError if they are too many or too large."""
    if folder is None:
        return SentFiles(None)
    if mistyped := list(mistyped_patterns(folder, exclude)):
        raise UsageError("\n".join(f"--exclude {text}" for text in mistyped))
    excluded = [(folder, exclude)]
    if root := find_root(folder):
        of_project = [(root, read_project_file(root, with_dags=has_airflow_file(root)).exclude)]
        if not FileRule(root, of_project).is_excluded(folder):
            excluded = [*of_project, *excluded]
    rule = FileRule(folder, excluded)
    found = rule.select(include)
    local = find_local_output(folder / name for name in found.sizes)
    sizes = {name: x for name, x in found.sizes.items() if folder / name not in local.left_out}
    sent = SentFiles(folder, sizes, found.links, found.withheld, list(local.notes(folder)), rule)
    # A search that has stopped at the limit may have missed other files.
    _check_limits(
        sent if found.is_complete else SentFiles(folder, found.sizes), is_complete=found.is_complete
    )
    for pattern in include:
        if not any(map(patterns([pattern], "--include").match_file, found.sizes)):
            raise UsageError(f"--include {pattern} matches no file that can be sent")
    return sent


def _check_limits(sent: SentFiles, *, is_complete: bool) -> None:
    total, count = sum(sent.sizes.values()), len(sent.sizes)
    if total <= PROJECT_LIMIT and count <= FILES_LIMIT:
        return
    sizes, counts = Counter[str](), Counter[str]()
    for name, size in sent.sizes.items():
        top = "".join(name.partition("/")[:2])
        sizes[top] += size
        counts[top] += 1
    largest = [name for name, _ in (sizes if total > PROJECT_LIMIT else counts).most_common(5)]
    rows = [
        f"  {_size(sizes[name]):>10}  {name}" + (f" ({counts[name]:,} files)" * name.endswith("/"))
        for name in largest
    ]
    raise UsageError(
        f"the folder has {'' if is_complete else 'more than '}{count:,} files with {_size(total)},"
        f" but a job can send {FILES_LIMIT:,} files with {_size(PROJECT_LIMIT)}. The largest:\n"
        + "\n".join(rows)
        + f"\nLeave data out with --exclude {largest[0]} or in a file .grampusignore, and let the"
        " job read it from a shared disk or a bucket"
    )


def _size(size: int) -> str:
    return f"{size / 2**20:,.1f} MiB" if size >= 2**20 else f"{-(-size // 1024)} KiB"
