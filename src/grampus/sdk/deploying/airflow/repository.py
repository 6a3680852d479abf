"""Finds the folders of an installation in the team's repository, and the words that it uses."""

from __future__ import annotations

import os
import re
from collections import Counter
from collections.abc import Collection, Iterator
from functools import cached_property
from itertools import islice
from pathlib import Path, PurePosixPath

from grampus.sdk.checkout.file_rule import FILES_LIMIT, SKIPPED, FileRule, is_environment, listed
from grampus.sdk.loading.dag_files import head_of

#: The capture script has this text. It may lie in the repository, but isn't the team's code.
_CAPTURE_MARK = b"grampus-capture:"
_TEXT = re.compile(r"\.(py|sql|sh|ya?ml|toml|j2|cfg|ini)$|\benv\b|Dockerfile")
_NEVER_SENT = re.compile(r"^\.|\.pyc$|^airflow\.cfg$")


class Repository:
    """Includes the files that git ignores, such as `.env`."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.files: list[PurePosixPath] = []
        for parent, folders, names in islice(os.walk(root), FILES_LIMIT):
            folders[:] = [name for name in sorted(folders) if _is_searched(Path(parent, name))]
            inside = PurePosixPath(Path(parent).relative_to(root).as_posix())
            self.files += [inside / name for name in sorted(names)]

    def text(self, pattern: str | re.Pattern[str]) -> str:
        """Returns the joined content of the files whose names match."""
        found = (head_of(self.root / each) for each in self.files if re.search(pattern, each.name))
        return "\n".join(x.decode(errors="replace") for x in found if _CAPTURE_MARK not in x)

    @cached_property
    def code(self) -> str:
        return self.text(_TEXT)

    @cached_property
    def words(self) -> set[str]:
        return set(re.findall(r"\w+", self.code))

    @cached_property
    def python_words(self) -> set[str]:
        return set(re.findall(r"\w+", self.text(r"\.py$")))

    def warn_of_ignored(self, dags: str, rule: FileRule) -> Iterator[str]:
        if ignored := self._ignored_inputs(dags, rule):
            yield (
                f"tasks won't find what git ignores: {listed(ignored)}. To deploy what they need,"
                f" add patterns such as `!/{ignored[0]}` to .grampusignore. List the rest there"
                " without the !"
            )

    def _ignored_inputs(self, dags: str, rule: FileRule) -> list[str]:
        """Returns the files and folders that git ignores, although tasks may read them: Airflow's
        mounts and images have them, but a deployment doesn't."""
        ignored = [file for file in self.files if _is_only_ignored(self.root / file, rule)]
        names = set(re.findall(r"[\w.-]+", self.text(r"\.py$") if ignored else ""))
        found = set[str]()
        for file in ignored:
            is_near = file.is_relative_to(dags) or not names.isdisjoint(file.parts)
            # dbt writes its folder `target` again.
            is_used = file.name in names or (is_near and "target" not in file.parts)
            if is_used:
                folders = [f"{x}/" for x in file.parents if rule.is_ignored(self.root / x)]
                found.add(folders[-1] if folders else str(file))
        return sorted(found)

    def locate(self, path: str, names: Collection[str]) -> str | None:
        """Returns the folder that has the most of the files `names`, which lie below `path` in the
        installation. Among equals, the one whose path ends most like `path` wins."""
        wanted = {PurePosixPath(name).parts for name in names} - {("__init__.py",), ("setup.py",)}
        counts = Counter(
            parts[:start]
            for parts in (file.parts for file in self.files)
            for start in range(len(parts))
            if parts[start:] in wanted
        )
        theirs = PurePosixPath(path).parts

        def likeness(parts: tuple[str, ...]) -> int:
            return sum(theirs[-n:] == parts[-n:] for n in range(1, len(parts) + 1))

        # A folder of another name needs more than a chance utils.py.
        likely = [each for each in counts if likeness(each) or 2 * counts[each] > len(wanted)]
        best = max(likely, key=lambda x: (counts[x], likeness(x), -len(x)), default=None)
        return None if best is None else "/".join(best) or "."


def _is_only_ignored(path: Path, rule: FileRule) -> bool:
    """Returns True if git's rules are the only reason why a file isn't sent."""
    if _NEVER_SENT.search(path.name) or not rule.is_ignored(path):
        return False
    return not (rule.is_excluded(path) or rule.is_private(path))


def _is_searched(folder: Path) -> bool:
    is_generated = folder.name in (*SKIPPED, "logs", "build", "dbt_packages")
    return not (folder.name.startswith(".") or is_generated or is_environment(folder))
