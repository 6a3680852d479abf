"""Works out the packages of the DAGs' tasks: the Airflow, providers and libraries that the project
pins.

Every task carries its `requires`, and a `pip freeze` or a constraints file has hundreds of lines.
Those go into a generated pyproject.toml in the bundle, so that `requires` needs only one line.
"""

from __future__ import annotations

import json
import re
import tempfile
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from packaging.requirements import InvalidRequirement, Requirement
from packaging.specifiers import SpecifierSet

from grampus.domain.airflow.versions import (
    DEFAULT_REQUIREMENTS,
    GENERATED,
    LIMITS_OF_2,
    NEWEST_PYTHON,
    PANDAS_OF_2,
    WITH_PANDAS_OF_2,
    minor_of,
    why_unsupported,
)
from grampus.domain.definition.project_lines import project_line
from grampus.domain.definition.requirements import CONSTRAINT, canonical_lines
from grampus.errors import InvalidInput, Problem
from grampus.sdk.deploying.airflow.constraints import ConstraintFiles
from grampus.sdk.deploying.airflow.file import AirflowFile
from grampus.sdk.deploying.airflow.installation import image_version
from grampus.sdk.loading.dag_files import AIRFLOW_FILE
from grampus.sdk.tracing.field_reader import FieldReader
from grampus.sdk.tracing.requirements import read_requires
from grampus.sdk.tracing.uv_projects import locked_versions, reader_of
from grampus.system.text_files import display_path

FREEZE_ADVICE = "run `pip freeze > requirements.txt` in your Airflow installation"
_AIRFLOW = ("apache-airflow", "apache-airflow-core")
#: Every installation of Airflow has these, and no list that somebody wrote by hand has all of them.
_SIGNS_OF_FREEZE = {"apache-airflow", "idna", "markupsafe", "pendulum", "sqlalchemy"}
#: A freeze of an old system lists these. They can't be installed on the Python of a worker.
_LEFTOVERS = ("backports-zoneinfo", "pkg-resources")
#: Astronomer and Composer publish their builds, such as 2.10.5+astro.1, only in their images.
_VENDOR_BUILD = re.compile(r"^((?:--constraint )?apache-airflow\S*==[\w.]+)\+[\w.]+")


@dataclass(frozen=True)
class Packages:
    requires: tuple[str, ...] = ()
    #: Files to add to the bundle.
    files: Mapping[str, bytes] = field(default_factory=dict)
    #: Whether the project chooses the versions of indirect dependencies too.
    is_complete: bool = True

    @property
    def has_default(self) -> bool:
        """Whether Grampus has chosen the version of Airflow."""
        return any(each in self.requires for each in DEFAULT_REQUIREMENTS.values())


def packages_of(file: AirflowFile, root: Path, notes: list[Problem]) -> Packages:
    """Adds Airflow to a list that lacks it, as lists for Airflow's images and services do. Raises
    InvalidInput."""
    if file.interpreter:
        return Packages()
    at = display_path(str(root / AIRFLOW_FILE))
    with tempfile.TemporaryDirectory() as scratch:
        sources = ConstraintFiles(root, Path(scratch))
        lines = _read(file, root, sources, notes)
    if any(map(project_line, lines)):
        if file.constraints:
            text = "can't be combined with a uv project: use its `constraint-dependencies`"
            raise InvalidInput([Problem(text, at, field="constraints")])
        return _of_uv_project(lines, root, file.python_version)
    if any(map(_VENDOR_BUILD.match, lines)):
        notes.append(Problem("workers install Apache's releases instead of your vendor's builds"))
    lines = [_VENDOR_BUILD.sub(r"\1", line) for line in lines if _name(line) not in _LEFTOVERS]
    accepts_untested = "untested_version" in file.accepted
    lines += _missing_airflow(lines, sources.release, file.airflow, accepts_untested)
    version = _newest_allowed(_airflow_versions(_wanted(lines)))
    if text := version and why_unsupported(version, file.airflow, accepts_untested):
        raise InvalidInput([Problem(text, at, field="requires")])
    if version.startswith("2."):
        pinned = {each.name for each in _wanted(lines) + _limits(lines) if _exact(each.specifier)}
        lines += [f"{CONSTRAINT} {line}" for line in LIMITS_OF_2 if _name(line) not in pinned]
        if "pandas" not in pinned and _allows_old_pandas(_wanted(lines) + _limits(lines)):
            lines.append(f"{CONSTRAINT} {PANDAS_OF_2}")
    return _split(lines, minor_of(version), file.python_version)


def _allows_old_pandas(wanted: list[Requirement]) -> bool:
    """An exact pin of NumPy 1 fits too."""
    named = (each for each in wanted if each.name.lower() in WITH_PANDAS_OF_2)
    return all(
        WITH_PANDAS_OF_2[each.name.lower()] in each.specifier
        or _exact(each.specifier).startswith("1.")
        for each in named
    )


def pinning_advice(root: Path, written_for: int) -> str:
    """Returns how to pin the version of Airflow that the project runs today."""
    found = image_version(root)
    if found and found[0].startswith(str(written_for)):
        line = f"`apache-airflow=={found[0]}`, the version in {found[1]}"
    else:
        line = (
            f"your version, such as `apache-airflow=={'2.10.5' if written_for == 2 else '3.3.2'}`"
        )
    return f"{FREEZE_ADVICE}, or add {line}, to your requirements"


def _read(
    file: AirflowFile, root: Path, sources: ConstraintFiles, notes: list[Problem]
) -> list[str]:
    at = display_path(str(root / AIRFLOW_FILE))
    usual = [name for name in ("uv.lock", "requirements.txt") if (root / name).is_file()]
    given = usual[:1] if file.requires is None else list(file.requires)
    reader = FieldReader()
    reader.places["requires"] = at, None
    lines = list(read_requires(reader, given, "requires", root, locate=sources.locate))
    if reader.problems:
        raise InvalidInput(reader.problems)
    notes += reader.notes
    if file.constraints is not None:
        return lines + [line for name in file.constraints for line in sources.read(name)]
    if _limits(lines) or any(map(project_line, lines)) or _is_freeze(lines):
        return lines
    folders = {(root / x).parent for x in given if x.endswith(".txt") and (root / x).is_file()}
    beside = sorted(path for folder in folders for path in folder.glob("constraints*.txt"))
    names = [path.relative_to(root).as_posix() for path in beside]
    found = [line for name in names for line in sources.read(name)]
    if not names:
        return lines
    if not _is_chosen(_airflow_versions(_wanted(lines) + _limits(found)), False):
        # They were made for some version of Airflow, and hardly fit the default.
        text = "isn't used until your requirements pin apache-airflow"
        notes += [Problem(text, display_path(str(path))) for path in beside]
        return lines
    if len(names) > 1:
        text = f"your project has several constraints files: add `constraints: {names[0]}`"
        raise InvalidInput([Problem(text, at, allowed=", ".join(names))])
    return lines + found


def _of_uv_project(lines: Sequence[str], root: Path, python: str) -> Packages:
    """The worker checks the version. It only has to know in advance which Python fits."""
    folders = {project.folder for project in map(project_line, lines) if project}
    locks = (locked_versions(reader_of(root / folder)) for folder in sorted(folders))
    minor = minor_of(next((x for lock in locks for x in lock.get("apache-airflow", ())), ""))
    if minor not in NEWEST_PYTHON and not python:
        return Packages(canonical_lines(lines))
    return Packages(canonical_lines([*lines, f"./{GENERATED}"]), _generated([], [], minor, python))


def _missing_airflow(
    lines: Sequence[str], release: str, written_for: int, accepts_untested: bool
) -> list[str]:
    """Returns the requirement that chooses a version of Airflow, unless the list has one."""
    named = [each for each in _wanted(lines) if each.name in _AIRFLOW]
    if any(each.url for each in named):
        return []
    wanted, limited = _airflow_versions(named), _airflow_versions(_limits(lines))
    pinned = _exact(limited) or release
    if pinned and not _exact(wanted) and wanted.contains(pinned):
        return [f"apache-airflow=={pinned}"]
    if _is_chosen(wanted, accepts_untested):
        return []
    if _is_chosen(limited, False):
        return [f"apache-airflow{limited}"]
    default = DEFAULT_REQUIREMENTS[written_for]
    if written_for == 2 and not (wanted & limited).contains(default.partition("~=")[2]):
        return ["apache-airflow<3"]
    return [default]


def _is_chosen(versions: SpecifierSet, accepts_untested: bool) -> bool:
    """Returns False for a range that allows the default Airflow 3 and the next minor one too."""
    default = DEFAULT_REQUIREMENTS[3].partition("~=")[2]
    major, minor, _ = default.split(".")
    is_open = versions.contains(default) and versions.contains(f"{major}.{int(minor) + 1}.0")
    has_end = any(each.operator in ("==", "~=", "<", "<=") for each in versions)
    return has_end and (accepts_untested or not is_open)


def _newest_allowed(versions: SpecifierSet) -> str:
    """Returns the version that a range will install, or "" if only the worker can tell."""
    if exact := _exact(versions):
        return exact
    minors = [f"2.{n}" for n in range(12)] + [f"3.{n}" for n in range(20)]
    allowed = list(versions.filter(f"{minor}.{patch}" for minor in minors for patch in range(9)))
    return "" if not allowed or minor_of(allowed[-1]) == minors[-1] else minor_of(allowed[-1])


def _split(lines: Sequence[str], minor: str, python: str) -> Packages:
    """Moves constraints, and the pins of a freeze, to the generated file. It also tells workers
    the `minor` version of Airflow, which may need an older Python than theirs."""
    is_freeze = _is_freeze(lines)
    # As in Airflow's image, your own requirements take precedence over its constraints.
    own = {each.name: each.specifier for each in _wanted(lines)}
    limits = [
        str(each)
        for each in _limits(lines)
        if not (pin := _exact(each.specifier))
        or own.get(each.name, SpecifierSet()).contains(pin, prereleases=True)
    ]
    pins = [line for line in lines if is_freeze and _is_plain_pin(line)]
    rest = [line for line in lines if not line.startswith(CONSTRAINT) and line not in pins]
    if not (pins or limits or python or minor in NEWEST_PYTHON):
        return Packages(canonical_lines(rest), is_complete=is_freeze)
    is_complete = is_freeze or _SIGNS_OF_FREEZE - {"apache-airflow"} <= set(map(_name, limits))
    requires = canonical_lines([*rest, f"./{GENERATED}"])
    return Packages(requires, _generated(pins, limits, minor, python), is_complete)


def _generated(
    pins: Sequence[str], limits: Sequence[str], minor: str, python: str
) -> dict[str, bytes]:
    text = (
        "# Generated by `grampus deploy` from your requirements and constraints.\n"
        f'[project]\nname = "dags"\nversion = "0"\ndependencies = {_array(pins)}\n\n'
        f"[tool.uv]\npackage = false\nconstraint-dependencies = {_array(limits)}\n\n"
        f'[tool.grampus]\nairflow = "{minor}"\n'
    )
    if python:
        wanted = tuple(map(int, python.split(".")))
        if wanted > (newest := NEWEST_PYTHON.get(minor, wanted)):
            problem = "Airflow {} supports Python up to {}.{}".format(minor, *newest)
            raise InvalidInput([Problem(problem, AIRFLOW_FILE, field="python", found=python)])
        text += f'python = "{python}"\n'
    return {GENERATED: text.encode()}


def _array(lines: Iterable[str]) -> str:
    return json.dumps(list(lines), indent=2, ensure_ascii=False)


def _is_freeze(lines: Sequence[str]) -> bool:
    return {each.name for each in _wanted(lines) if _exact(each.specifier)} >= _SIGNS_OF_FREEZE


def _is_plain_pin(line: str) -> bool:
    return " --hash=" not in line and any(_exact(each.specifier) for each in _wanted([line]))


def _airflow_versions(requirements: Iterable[Requirement]) -> SpecifierSet:
    named = [each for each in requirements if each.name in _AIRFLOW]
    # Lines with markers may exclude each other.
    certain = [each for each in named if each.marker is None] or named[-1:]
    return SpecifierSet(",".join(str(each.specifier) for each in certain))


def _exact(versions: SpecifierSet) -> str:
    pins = (each.version for each in versions if each.operator in ("==", "==="))
    return next((pin for pin in pins if "*" not in pin), "")


def _name(line: str) -> str:
    return "".join(each.name for each in _wanted([line]))


def _limits(lines: Iterable[str]) -> list[Requirement]:
    return _wanted(line.removeprefix(CONSTRAINT) for line in lines if line.startswith(CONSTRAINT))


def _wanted(lines: Iterable[str]) -> list[Requirement]:
    """Returns the lines that name a package, without options and paths."""
    found = []
    for line in lines:
        try:
            found.append(Requirement(line.partition(" --hash=")[0]))
        except InvalidRequirement:
            continue
    return found
