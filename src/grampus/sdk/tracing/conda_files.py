"""Translates the dependencies of a `conda.yaml` to requirements for pip and uv.

Workers install from a Python package index, never from a conda channel. What has no known
equivalent there is refused, and a note names what is left out or renamed.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping

import yaml

from grampus.domain.definition.canonical_forms import canonical_name
from grampus.sdk.tracing.conda_names import SAME_ON_PYPI
from grampus.system.yaml_limits import load_yaml

#: In these channels, the names in `SAME_ON_PYPI` and `_RENAMED` mean the same as on PyPI.
_PUBLIC_CHANNELS = frozenset(
    "anaconda bioconda conda-forge defaults huggingface main nodefaults nvidia pkgs pytorch".split()
)
_PUBLIC_HOST = re.compile(r"https?://(conda\.anaconda\.org|repo\.anaconda\.com)/")
_RENAMED = {
    **dict.fromkeys(("pytorch", "pytorch-cpu", "pytorch-gpu"), "torch"),
    **dict.fromkeys(("opencv", "py-opencv"), "opencv-python"),
    **dict.fromkeys(("py-xgboost", "py-xgboost-cpu", "py-xgboost-gpu"), "xgboost"),
    **{f"{name}-base": name for name in ("geopandas", "matplotlib", "seaborn", "tensorflow")},
    **{f"python-{name}": name for name in ("duckdb", "graphviz", "tzdata", "xxhash")},
    **{f"python-{name}": name for name in ("confluent-kafka", "fastjsonschema", "flatbuffers")},
    "brotli-python": "brotli",
    "dask-core": "dask",
    "docker-py": "docker",
    "msgpack-python": "msgpack",
    "pyqt": "pyqt5",
    "pytables": "tables",
    "redis-py": "redis",
    "tensorflow-gpu": "tensorflow",
}
#: Python, and what conda installs to run it. The Python of the worker takes their place.
_PART_OF_PYTHON = re.compile(
    r"python|python_abi|pip|_\S+|ld_impl_\S+|bzip2|ca-certificates|expat|ncurses|openssl|readline"
    r"|sqlite|tk|tzdata|xz|zlib|zstd|icu|ucrt|vc|vc\d+_runtime|vs\d+_runtime|vcomp\d+"
    r"|lib(cxx|expat|ffi|gcc|gcc-ng|gomp|lzma|mpdec|nsl|sqlite|stdcxx|stdcxx-ng|uuid|xcrypt|zlib)"
)
#: Programs and native libraries. A package with such a name on PyPI is something else.
_NOT_PYTHON = re.compile(
    r"cuda|cuda-(?!python$)\S+|cudatoolkit(-dev)?|cudnn|nccl|pytorch-(cuda|mutex)|cpuonly|r|r-\S+"
    r"|bioconductor-\S+|(gcc|gxx|gfortran)(_\S+)?|(c-|cxx-|fortran-)?compilers?|make|curl|wget|git"
    r"|ffmpeg|graphviz|hdf5|nodejs|openjdk|openmpi|mpich|pandoc|postgresql|rust|blas|openblas|nomkl"
    r"|jq|poppler|tesseract|yaml"
    r"|conda|mamba|lib(c?blas|lapack|openblas|gfortran\S*|pq|png|tiff|gdal|curl|xml2|iconv)"
)
_SPEC = re.compile(r"([A-Za-z0-9_][A-Za-z0-9._-]*)\s*(.*)", re.S)
_BRACKETS = re.compile(r"""\[\s*version\s*=\s*(["']?)([^"'\]]+)\1\s*\]""")
_CLAUSE = re.compile(r"(==|!=|<=|>=|~=|<|>|=)?([0-9][\w.!+]*?)(\.?\*)?")


def read_conda(text: str, note: Callable[[str], None]) -> tuple[list[str], list[str]]:
    """Returns the lines for pip in a file of conda, and its problems. `note` gets what the user
    should know about the translation."""
    try:
        document = load_yaml(text)
    except (yaml.YAMLError, RecursionError, ValueError) as error:
        reason = str(error).partition("\n")[0] or type(error).__name__
        return [], [f"is not valid YAML: {reason}"]
    named = document.get("dependencies") if isinstance(document, Mapping) else None
    if not isinstance(named, list):
        return [], ["has no list `dependencies`: is this a conda environment file?"]
    translation, for_pip, problems = _Translation(), [], []
    for number, each in enumerate(named, 1):
        pip = each.get("pip") if isinstance(each, Mapping) and len(each) == 1 else None
        if isinstance(pip, list) and all(isinstance(line, str) for line in pip):
            for_pip += pip
        elif not isinstance(each, str):
            problems.append(f"dependency {number} is neither a package nor `pip:` with a list")
        elif problem := translation.add(each.strip()):
            problems.append(f"{each[:80]!r} {problem}")
    channels = _texts(document.get("channels")) if translation.lines else []
    problems += [f"the channel {problem}" for problem in map(_private_channel, channels) if problem]
    if document.get("variables"):
        problems.append("its `variables` would not be set: move them to `env` of the tasks")
    if unknown := ", ".join(dict.fromkeys(translation.unknown)):
        problems.append(
            "workers install from PyPI or your index, not from conda, and these names may mean"
            f" unrelated packages there: {unknown}. List Python packages under `pip:`."
            " For programs, use `image`, or `micromamba run` in a shell task"
        )
    elif translation.changes:
        note("; ".join(translation.changes))
    return [*translation.lines, *for_pip], problems


def _texts(value: object) -> list[str]:
    listed = value if isinstance(value, list) else [value]
    return [each for each in listed if isinstance(each, str)]


class _Translation:
    def __init__(self) -> None:
        self.lines: list[str] = []
        self.changes: list[str] = []
        #: The names that aren't known to mean the same on PyPI.
        self.unknown: list[str] = []

    def add(self, spec: str) -> str:
        """Translates one match specification. Returns what is wrong with it, or ""."""
        channel, _, spec = spec.rpartition("::")
        match = _SPEC.fullmatch(spec)
        if match is None:
            return "is not a conda package: write it like numpy=1.26"
        name = match[1].lower()
        if _PART_OF_PYTHON.fullmatch(name):
            if name != "pip":
                self.changes.append(f"{spec} is left out (tasks use the Python of the worker)")
            return ""
        if channel and (problem := _private_channel(channel)):
            return f"cannot be installed: the channel {problem}"
        if _NOT_PYTHON.fullmatch(name):
            return "is not a Python package: install it on the workers, and remove it here"
        version, build = _split_build(match[2])
        versions = _versions(version)
        if versions is None:
            return f"has a version that pip cannot express: write it as in {name}>=1.2,<2"
        if build not in ("", "*"):
            self.changes.append(f"the build {build} of {name} is ignored")
        if name in _RENAMED:
            self.changes.append(f"{name} is installed as {_RENAMED[name]}")
        self.lines.append(_RENAMED.get(name, name) + versions)
        if name not in _RENAMED and canonical_name(name) not in SAME_ON_PYPI:
            self.unknown.append(name)
        return ""


def _channel_name(channel: str) -> str:
    return _PUBLIC_HOST.sub("", channel).partition("/")[0]


def _private_channel(channel: str) -> str:
    """Returns the end of a sentence if the packages of a channel may not be those of PyPI."""
    if _channel_name(channel) in _PUBLIC_CHANNELS:
        return ""
    shown = re.sub(r"(?<=://)[^/@]*@|/t/[^/]+", "", channel)[:80]
    return (
        f"{shown} is not used by workers, and PyPI may have other packages with its names: list"
        " the packages under `pip:`, with `--index-url` if you have an index"
    )


def _split_build(rest: str) -> tuple[str, str]:
    """Returns version and build of what follows a name: `=1.2=py_0`, `1.2 py_0`, `>=1, <2`."""
    if brackets := _BRACKETS.fullmatch(rest):
        rest = brackets[2]
    rest = re.sub(r"\s*([,|])\s*|(?<=[<>=])\s+", r"\1", rest)
    match = re.fullmatch(r"(\S*[\w*])[ =]\s*([\w*.+]+)", rest)
    if match is None:
        return rest, ""
    # Before a build, `=1.2` is exact.
    return re.sub(r"^=(?!=)", "", match[1]), match[2]


def _versions(version: str) -> str | None:
    """Returns the version specifiers for a version of conda; None if there are none like it."""
    if version in ("", "*", "=*"):
        return ""
    found = []
    for clause in version.split(","):
        match = _CLAUSE.fullmatch(clause)
        if match is None:
            return None
        operator, number, star = match.groups()
        is_release = re.fullmatch(r"[0-9]+(\.[0-9]+)*", number) is not None
        is_prefix = operator == "=" or (star and operator in (None, "==", "!="))
        operator = "==" if operator in (None, "=") else operator
        found.append(f"{operator}{number}{'.*' if is_prefix and is_release else ''}")
    return ",".join(found)
