"""Finds the files of a bundle that a task uses, by a plain search for their names."""

from __future__ import annotations

import posixpath
import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator
from fnmatch import fnmatchcase

from grampus.domain.workflow import Notebook, Python, Shell, Task

_PATH = re.compile(r"[\w./-]+")
_NAME = re.compile(r"[\w-]+")
#: A folder, followed by a pattern, a variable or a template.
_FOLDER = re.compile(r"(?<![\w.-])([\w.-]+)/[\w.-]*[*${]")
#: Programs name these files without their suffix.
_MODULES = frozenset(".py .js .mjs .cjs .ts .rb .pm .lua .jl".split())
#: They mention much, and run nothing.
_DOCUMENTS = (".md", ".rst")
#: The files that a program finds by itself.
_FOUND_BY = {
    "make": ("*[Mm]akefile", "*.mk"),
    "just": ("*[Jj]ustfile",),
    "snakemake": ("*Snakefile", "*.smk"),
    "dbt": ("*.sql", "*dbt_project.yml", "*profiles.yml"),
    "dvc": ("*dvc.yaml",),
    "hydra": ("*conf*.yaml",),
    **dict.fromkeys(("npm", "pnpm", "yarn"), ("*package.json",)),
}


class UsedFiles:
    def __init__(self, files: Collection[str], read: Callable[[str], str | None]) -> None:
        """`read` returns the text of a file, or None if it is binary."""
        self._files, self._read = files, read
        self._by_name, self._modules = (
            defaultdict[str, list[str]](list),
            defaultdict[str, list[str]](list),
        )
        self._named_in: dict[str, set[str]] = {}
        for file in files:
            folder, name = posixpath.split(file)
            stem, suffix = posixpath.splitext(name)
            self._by_name[name].append(file)
            if suffix in _MODULES:
                is_package = stem in ("__init__", "__main__", "index")
                self._modules[posixpath.basename(folder) if is_package else stem].append(file)

    def named_by(self, command: str, folder: str) -> list[str]:
        """Returns the files whose paths are in a command that starts in `folder`."""
        return [file for path in _PATH.findall(command) for file in self._at(path, folder)]

    def reached_by(self, task: Task) -> set[str]:
        """Returns the task's own files, those that they name, and so on. That includes modules,
        so it may be more than the task uses."""
        match task.action:
            case Shell(command=command):
                found = self._search(command, task.cwd or "")
            case Python(call=call):
                found = self._search(call.partition(":")[0], "")
            case Notebook(file=str(file)):
                found = set(self._at(file, ""))
            case _:
                return set()
        todo = list(found)
        while todo:
            if (file := todo.pop()) not in self._named_in:
                self._named_in[file] = self._search(self._read(file) or "", posixpath.dirname(file))
            todo += self._named_in[file] - found
            found |= self._named_in[file]
        return found

    def _search(self, text: str, folder: str) -> set[str]:
        found = {file for path in set(_PATH.findall(text)) for file in self._at(path, folder)}
        names = set(_NAME.findall(text))
        found.update(file for name in names for file in self._modules.get(name, ()))
        patterns = [each for name in names & _FOUND_BY.keys() for each in _FOUND_BY[name]]
        patterns += [f"*/{name}/*" for name in set(_FOLDER.findall(text))]
        for pattern in patterns:
            found.update(file for file in self._files if fnmatchcase(f"/{file}", pattern))
        return {file for file in found if not file.endswith(_DOCUMENTS)}

    def _at(self, path: str, folder: str) -> Iterator[str]:
        """After a `cd` or a variable, only the end of a path is known."""
        if (exact := posixpath.normpath(posixpath.join(folder, path))) in self._files:
            yield exact
            return
        parts = posixpath.normpath(path).split("/")
        namesakes = self._by_name.get(parts[-1], [])
        for start in range(len(parts) if namesakes else 0):
            ending = "/" + "/".join(parts[start:])
            if files := [file for file in namesakes if f"/{file}".endswith(ending)]:
                yield from files
                return
