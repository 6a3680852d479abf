"""Packs a file or folder outside a project, and warns about what may be left out or replaced.

There, source text decides what is sent: see `source_files`. That analysis is frozen. Where it
misses, add a warning here.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from grampus.domain.credential_files import find_credentials
from grampus.domain.definition.project_lines import LOCK
from grampus.domain.workflow import Notebook, Python, Shell, Workflow
from grampus.errors import Problem
from grampus.sdk.checkout.file_rule import USE_SECRETS, FileRule, hidden_patterns, listed, patterns
from grampus.sdk.checkout.git import find_repository
from grampus.sdk.checkout.local_output import find_local_output, is_local_dataset
from grampus.sdk.loading.bundle import pack
from grampus.sdk.loading.unsent_paths import strings_in
from grampus.system.portable import normal_name, relative_name
from grampus.system.text_files import display_path

_SWITCH = "create a project with `grampus init`"


def pack_guessed(
    folder: Path,
    files: Iterable[Path],
    source: Path,
    packages: Iterable[tuple[Path, Path]],
    include: Sequence[str] = (),
) -> tuple[bytes | None, list[Problem], list[Problem]]:
    """Like `pack`, but without what a `.grampusignore` names, and without the credential files that
    `include` doesn't name. Also returns warnings."""
    wanted = patterns([each.replace("../", "") for each in hidden_patterns(include)], "include")
    rules: dict[Path, FileRule] = {}
    kept: dict[str, tuple[Path, Path]] = {}
    private, withheld, ignored, notes = [], [], [], []
    pairs = [*((folder, file) for file in files), *packages]
    local = find_local_output(Path(os.path.abspath(file)) for _, file in pairs)
    for base, file in pairs:
        if base not in rules:
            rules[base] = FileRule(base)
        path, name = Path(os.path.abspath(file)), relative_name(file, base)
        if path != source and rules[base].is_private(path):
            private.append(name)
            continue
        if path != source and _holds_credentials(path, name) and not wanted.match_file(name):
            withheld.append(name)
            continue
        if path in local.left_out:
            continue
        first = Path(os.path.abspath(kept.setdefault(name, (base, file))[1]))
        if first != path:
            replaced = f"{display_path(str(first))} replaces {display_path(str(path))}"
            notes.append(f"on workers, {replaced}. To keep both, {_SWITCH}")
        elif path != source and rules[base].is_ignored(path):
            ignored.append(name)
    if source != folder:
        packed = {Path(os.path.abspath(file)) for _, file in kept.values()}
        if named := sorted(_named_in_code(folder, packed | local.left_out) - {*private, *withheld}):
            notes.append(
                f"the code mentions {listed(named)}, which workers don't get: use `include`, or"
                f" {_SWITCH}"
            )
    notes += local.notes(folder)
    if private:
        notes.append(f"not sending what .grampusignore names: {listed(private)}")
    if withheld:
        notes.append(
            f"these credential files are sent only if `include` names them: {listed(withheld)}."
            f" Tasks get none of their values. {USE_SECRETS}"
        )
    if ignored:
        notes.append(
            f"sending files that git ignores: {listed(ignored)}. To keep them here, list them in"
            f" .grampusignore, or {_SWITCH}"
        )
    bundle, problems = pack(folder, (), source, kept.values())
    return bundle, problems, [Problem(text, display_path(str(source))) for text in notes]


def _holds_credentials(path: Path, name: str) -> bool:
    """A link is sent as a copy of its target, so that counts too."""
    target = relative_name(path.resolve(), path.parent.resolve()) if path.is_symlink() else ""
    return bool(find_credentials(name) or find_credentials(target))


def _named_in_code(folder: Path, packed: set[Path]) -> set[str]:
    """Returns the paths that a string in a packed module names, and that aren't packed."""
    present = {each for path in packed for each in (path, *path.parents)}
    found = set()
    for module in (path for path in packed if path.suffix == ".py"):
        texts = {text for text, _ in strings_in(module)}
        for path in {
            normal_name(f"{base}/{text}")
            for base in (folder, module.parent)
            for text in texts
            if not text.startswith("/")
        }:
            if os.path.exists(path) and Path(path) not in present:
                found.add(relative_name(path, folder))
    return {name for name in found if not is_local_dataset(folder / name)}


def unused_lock(workflow: Workflow, folder: Path) -> Iterator[Problem]:
    """Yields a warning if tasks use the worker's packages, although there is a lock file."""
    plain = [task for task in workflow.tasks if not (task.requires or task.python or task.image)]
    if not any(isinstance(task.action, Python | Notebook | Shell) for task in plain):
        return
    top = find_repository(folder) or folder
    for lock in dict.fromkeys((folder / LOCK, top / LOCK)):
        if os.path.isfile(lock):
            text = f"tasks use the worker's packages instead. To install these, {_SWITCH}"
            yield Problem(text, display_path(str(lock)))
