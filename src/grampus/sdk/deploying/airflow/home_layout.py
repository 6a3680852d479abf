"""Finds where a project's code expects Airflow's home, and what its container had in there."""

from __future__ import annotations

import io
import posixpath
import re
import zipfile
from collections.abc import Iterator, Mapping
from pathlib import Path, PurePosixPath

from grampus.domain.airflow.facts import Settings
from grampus.domain.airflow.homes import ASTRO_PATH, IMAGE_PATHS
from grampus.domain.workflow import AirflowHome
from grampus.errors import InvalidInput, Problem

_CONTAINER_FILE = re.compile(r".*compose.*\.ya?ml|.*Dockerfile.*")
_PROSE = (".md", ".rst")
_MAX_BYTES = 1 << 20
_PLAIN_PATH = r"(?:/\w[\w.-]*)+"
_OWN_HOME = re.compile(rf"^[^#\n]*\bAIRFLOW_HOME[=: ]+[\"']?({_PLAIN_PATH})/?[\"'\s]", re.MULTILINE)
_FOLLOWS_LINKS = re.compile(
    rb"(?:recursive|followlinks|recurse_symlinks) *= *True|/\*\*/|\bfind +-L\b"
)
#: A volume in its short and long forms, and a line of a Dockerfile.
_PLACEMENTS = (
    r"- +{source}:{target}(?::[\w,]+)?",
    r"(?:- +)?source: +{source}\s+target: +{target}",
    r"(?:COPY|ADD) +(?:--\S+ +)*{source} +{target}",
)


def find_layout(
    root: Path, bundle: bytes, settings: Settings, env: Mapping[str, str]
) -> AirflowHome:
    """Returns a home without its project."""
    with zipfile.ZipFile(io.BytesIO(bundle)) as archive:
        files = list(map(PurePosixPath, archive.namelist()))
        texts = {
            PurePosixPath(each.filename): archive.read(each).decode(errors="replace")
            for each in archive.infolist()
            if each.file_size <= _MAX_BYTES and not each.filename.endswith(_PROSE)
        }
    containers = {x: texts.pop(x) for x in sorted(texts) if _CONTAINER_FILE.fullmatch(x.name)}
    code = "\n".join((*texts.values(), *env.values()))
    declared = "\n".join((f"AIRFLOW_HOME={env.get('AIRFLOW_HOME')}", *containers.values(), ""))
    known = list(dict.fromkeys((*_OWN_HOME.findall(declared), *IMAGE_PATHS)))
    is_astro = (root / ".astro").is_dir()
    paths = [each for each in known if _names(code, each) or (is_astro and each == ASTRO_PATH)]
    present = {str(each) for file in files for each in (file, *file.parents)}
    placed = {"dags": settings.dags, "plugins": settings.plugins}
    if (dags := PurePosixPath(settings.dags)).name == "dags":
        placed |= {x.name: str(x) for x in map(PurePosixPath, present) if x.parent == dags.parent}
    for file, text in containers.items():
        placed |= _placements(file, text, known)
    links, folders = dict[str, str](), []
    for name, source in sorted(placed.items()):
        if not name or name in present or any(name.startswith(f"{each}/") for each in links):
            continue
        if source not in present:
            if name != "plugins" and not PurePosixPath(name).suffix:
                folders.append(name)
        # A link to the top is a loop for programs that follow links, so it needs a reason.
        elif source != "." or (name in code and ("AIRFLOW_HOME" in code or paths)):
            links[name] = "../" * name.count("/") + source
    return AirflowHome("", tuple(paths), links, tuple(folders))


def check_loops(home: AirflowHome | None, bundle: bytes) -> list[str]:
    """A link to the top lets code find each file many times. Raises InvalidInput if some seems to,
    and otherwise returns a warning, because any program may follow links."""
    loops = [name for name, to in home.links.items() if not to.strip("./")] if home else []
    if not loops:
        return []
    why = (
        f"could find files twice, because {loops[0]}/ in Airflow's home is a link to the whole"
        f" project. Move your files into a folder {loops[0]}/ next to airflow.yaml"
    )
    with zipfile.ZipFile(io.BytesIO(bundle)) as archive:
        for name in archive.namelist():
            if name.endswith((".py", ".sql", ".sh")) and _FOLLOWS_LINKS.search(archive.read(name)):
                raise InvalidInput([Problem(f"searches folders recursively, and {why}", name)])
    return [f"a task that searches or copies folders recursively {why}"]


def _names(text: str, path: str) -> bool:
    name = re.escape(path)
    return re.search(rf"{name}(?<![\w.]{name})(?![\w.-])", text) is not None


def _placements(file: PurePosixPath, text: str, homes: list[str]) -> Iterator[tuple[str, str]]:
    """Yields paths in the container's home, each with its source in the project."""
    text = re.sub(r"\$\{\w+:?-([^}]*)\}|[\"'\r]", r"\1", text)
    text = re.sub(r"\$\{?PWD\}?", ".", text)
    home = "|".join((*map(re.escape, homes), r"\$\{?AIRFLOW_HOME\}?"))
    for form in _PLACEMENTS:
        line = form.format(source=r"([^\s:]+)", target=rf"(?:{home})({_PLAIN_PATH})/?")
        for source, target in re.findall(rf"^ *{line} *(?:#.*)?$", text, re.MULTILINE):
            # COPY can also put a file into a folder.
            if PurePosixPath(source).suffix and not PurePosixPath(target).suffix:
                continue
            yield target[1:], posixpath.normpath(file.parent / source)
