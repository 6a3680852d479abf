"""Requirements of Python environments: lines as in a requirements file, in one canonical form.

Equal lists have equal lines in equal order, and therefore the same environment. Allowed are
requirements (`duckdb==1.4`, `pandas[parquet]>=2 ; python_version < "3.13"`, `name @ https://...`),
paths of wheels and source folders below the folder of the workflow, version limits for indirect
dependencies (`--constraint numpy<2`), and the options in `OPTIONS`. Requirements are sorted.
Options keep their order where it has a meaning: uv takes a package from the first index that has
it, and a later `--no-binary` or `--only-binary` overrides an earlier one.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Sequence

from grampus.domain.definition.canonical_forms import (
    KEEP_ORDER,
    canonical_name,
    has_own_order,
    index_first,
    split_option,
)
from grampus.domain.definition.project_lines import (
    is_itself,
    project_line,
)

#: Options that can have a line of their own, with the type of their values.
OPTIONS = {
    "--index-url": "a URL",
    "--extra-index-url": "a URL",
    "--no-binary": "names of packages",
    "--only-binary": "names of packages",
}
_SHORT = {"-i": "--index-url"}
#: Option before a requirement that only limits the version, if another package requires that
#: package.
CONSTRAINT = "--constraint"
#: Maximum number of lines in a list, of characters in a line, and of characters in a list.
MAX_LINES, MAX_LINE, MAX_LIST = 1000, 4000, 16_000
_NAME = r"[A-Za-z0-9](?:[A-Za-z0-9._-]*[A-Za-z0-9])?"
_HEAD = re.compile(rf"({_NAME})\s*(?:\[([^\]]*)\])?\s*(.*)\Z", re.S)
_VERSION = re.compile(r"(===|==|~=|!=|<=|>=|<|>)\s*([A-Za-z0-9.*+!_-]+)\Z")
_HASH = re.compile(r"\s+--hash[=\s]+(sha(?:256|384|512):[0-9a-f]+)")
_ARCHIVE = re.compile(r"\.(whl|zip|tar\.gz|tar\.bz2|tar\.xz|tgz)\Z")
_DIGEST = "#sha256="
#: Names of files, which are never taken for packages. `discord.py` and `ruamel.yaml` are packages.
FILE_NAME = re.compile(
    r"(?!ruamel\.yaml\Z)[^ ]*\.(?i:txt|in|lock|ya?ml|toml|cfg|ini|json|pip)"
    r"|([^ ]*/)?(setup\.py|Pipfile)"
)
_URL = re.compile(r"[a-z+]+://|git\+")
_EGG = re.compile(r"(?<=[#&])egg=([^&\s]+)&?")


def canonical_lines(lines: Iterable[str]) -> tuple[str, ...]:
    """Returns the requirements in canonical form: options first, without duplicates. Raises
    ValueError with the invalid line and the problem."""
    found = [canonical_line(line) for line in lines if line != KEEP_ORDER]
    indexes = [line for line in found if line.startswith(("--index-url ", "--extra-index-url "))]
    formats = [line for line in found if line.startswith(("--no-binary ", "--only-binary "))]
    others = sorted(set(found) - {*indexes, *formats})
    limits = [line for line in others if line.startswith(CONSTRAINT)]
    # Of equal extra indexes the first one counts, of other equal options the last one.
    counted = {line: n for n, line in enumerate(indexes) if line.startswith("--index-url ")}
    indexes = [line for n, line in enumerate(indexes) if counted.setdefault(line, n) == n]
    formats = list(dict.fromkeys(reversed(formats)))[::-1]
    if len({split_option(line)[0] for line in formats}) == 1 and ":none:" not in "".join(formats):
        formats.sort()
    return (*limits, *indexes, *formats, *others[len(limits) :])


def merged(task: Sequence[str], model: Sequence[str]) -> tuple[str, ...]:
    """Returns the requirements of a task and its model together. Raises ValueError."""
    both = [*task, *model]
    if has_own_order(task) or has_own_order(model):
        return canonical_lines(index_first(canonical_lines(both)))
    return canonical_lines(sorted(canonical_lines(task) + canonical_lines(model)))


def canonical_line(line: str) -> str:
    """Returns one requirement or option in canonical form. Raises ValueError."""
    text = " ".join(line.split())
    if not text or len(text) > MAX_LINE or not text.isprintable():
        raise ValueError(f"{line[:80]!r} is not a requirement")
    if text.startswith(f"{CONSTRAINT} "):
        limit = canonical_line(text.removeprefix(CONSTRAINT))
        if limit.startswith(("-", ".")):
            raise ValueError(f"{line[:80]!r} limits no version")
        return f"{CONSTRAINT} {limit}"
    if text.startswith("-"):
        return _option(text)
    if "://" in text:
        text = re.sub(r"(?<=\S); ", " ; ", text, count=1)  # pip reads `URL; marker` too.
    if _URL.match(text):
        return canonical_line(_with_name(text))
    if is_path(text):
        return _path(text)
    hashes = sorted(set(_HASH.findall(text)))
    text, _, marker = _HASH.sub("", text).partition(" ;" if "://" in text else ";")
    match = _HEAD.match(text.strip())
    if match is None:
        raise ValueError(f"{line!r} is not a requirement: write it as in duckdb==1.4")
    name, extras, rest = match.groups()
    if FILE_NAME.fullmatch(name) and not rest:
        raise ValueError(
            f"{name} looks like a file: to read it, write -r {name} in a requirements file, or name"
            f" it in place of the list. If it is a package, write {canonical_name(name)}"
        )
    name = canonical_name(name)
    if extras:
        names = {canonical_name(extra) for extra in extras.split(",")}
        name += f"[{','.join(sorted(names - {''}))}]" if names - {""} else ""
    name += _source_or_versions(line, name, rest.strip())
    if marker := marker.strip():
        name += f" ; {marker}".replace("'", '"')
    return " ".join([name, *(f"--hash={each}" for each in hashes)])


def _with_name(line: str) -> str:
    """Returns `NAME @ URL` for a line that begins with a URL. Raises ValueError if the URL does not
    name its package."""
    url, _, rest = line.partition(" ")
    _check_url(line, url)
    file = re.split(r"[?#]", url)[0].rpartition("/")[2]
    if egg := _EGG.search(url):
        name, url = egg[1].partition("==")[0], _EGG.sub("", url).rstrip("#&")
    elif file.endswith(".whl"):
        name = file.partition("-")[0]
    else:
        raise ValueError(f"a URL needs the name of its package: write NAME @ {url}")
    if _URL.match(name):
        raise ValueError(f"{name!r} is not the name of a package: write NAME @ {url}")
    return f"{name} @ {url} {rest}"


def _source_or_versions(line: str, name: str, rest: str) -> str:
    if rest.startswith("@"):
        url = rest[1:].strip()
        _check_url(line, url)
        return f" @ {url}"
    versions = []
    for part in filter(None, (part.strip() for part in rest.strip("()").split(","))):
        match = _VERSION.match(part)
        if match is None:
            version = part.lstrip("= ")
            advice = f"{name}=={version}" if re.match(r"[0-9][\w.]*\Z", version) else "duckdb==1.4"
            raise ValueError(f"{line!r} is not a requirement: write it as in {advice}")
        versions.append(match[1] + match[2])
    return ",".join(sorted(versions))


def _option(text: str) -> str:
    name, value = split_option(text)
    name = _SHORT.get(name, name) or text[:80]
    if name in ("-e", "--editable") and _URL.match(value):
        # Nobody edits the checkout in an environment of a worker.
        return canonical_line(value)
    if name not in OPTIONS:
        advice = {
            "-e": "write the path of the folder without -e",
            "--editable": "write the path of the folder without --editable",
            "-c": f"write {CONSTRAINT} numpy<2, or name a requirements file that has it",
            "--pre": "name the version, as in duckdb==1.4rc1",
        }.get(name, "set it in the pip.conf or uv.toml of the workers")
        raise ValueError(f"the option {name} cannot be used here: {advice}")
    if not value:
        raise ValueError(f"the option {name} needs {OPTIONS[name]}")
    if name.endswith("url"):
        _check_url(text, value)
    return f"{name} {value}"


def _check_url(line: str, url: str) -> None:
    scheme, _, rest = url.partition("://")
    if not re.match(r"(git\+)?(https?|ssh)\Z", scheme) or not rest or " " in url:
        raise ValueError(f"{line[:80]!r} has no URL that workers can read")
    user = rest.partition("/")[0].rpartition("@")[0]
    if ":" in user or (user and not scheme.endswith("ssh")):
        text = "a URL with a password would be readable for all: put it into the pip.conf or .netrc"
        raise ValueError(f"{text} of the workers")


def is_path(text: str) -> bool:
    """Returns True if a requirement is a path rather than a name."""
    plain = text.partition(_DIGEST)[0]
    if "://" in plain or " @ " in plain:
        return False
    return plain.startswith((".", "/", "~")) or is_archive(plain)


def is_archive(text: str) -> bool:
    """Returns True if a requirement names a wheel or an archive of sources."""
    return _ARCHIVE.search(text.partition(_DIGEST)[0]) is not None


def _path(text: str) -> str:
    if is_itself(text):
        return text
    plain, _, digest = text.partition(_DIGEST)
    parts = [part for part in plain.split("/") if part not in ("", ".")]
    if plain.startswith(("/", "~")) or ".." in parts or not parts:
        raise ValueError(f"{plain!r} has to be a path below the folder of the workflow")
    path = "./" + "/".join(parts)
    return f"{path}{_DIGEST}{digest}" if digest else path


def local_path(line: str) -> str | None:
    """Returns the path in a canonical line, relative to the bundle; None if it contains none."""
    if project := project_line(line):
        return project.folder + project.file
    if is_itself(line):
        return "."
    return line.partition(_DIGEST)[0].removeprefix("./") if line.startswith("./") else None


def with_digest(line: str, digest: str) -> str:
    """Returns the canonical line of a path with the hash of the file or folder at that path."""
    return f"{line.partition(_DIGEST)[0]}{_DIGEST}{digest}"


def team_environment(team: str, key: str) -> str:
    """Returns the name under which workers report a team's own copy of an environment."""
    key = key.partition("/")[0]
    return f"{key}/{team}" if team and key else key


def model_key(manifest: str) -> str:
    """Returns the name under which a worker reports a model's files among its environments."""
    return f"model-{manifest[:16]}"


def environment_key(requires: Iterable[str]) -> str:
    """Returns a short name for the environment with these canonical lines."""
    return hashlib.sha256("\n".join(requires).encode()).hexdigest()[:16]
