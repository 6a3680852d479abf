"""Infers the effect of a call into a compiled library, where Python sees nothing, from the name
and the arguments of that call."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Iterable, Iterator
from functools import cache, lru_cache
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import PurePath
from types import CodeType, ModuleType

from grampus.system.clocks import CLOCK_WORDS, mentioned_clock
from grampus.tasks.effects.kinds import Effect, Kind
from grampus.tasks.effects.own_files import OwnFiles

#: Compiled libraries that use files, clocks and randomness through Python or numpy.
TRANSPARENT = frozenset((
    "numpy", "pandas", "scipy", "sklearn", "pydantic_core", "msgspec", "orjson", "yaml",
    "markupsafe",
))  # fmt: skip
#: Of these, only some functions count. polars returns the rows of several in a random order.
_UNREPEATABLE = {
    "pyarrow": re.compile(
        r"read|write|open|dataset|_resolve_filesystem|random|aggregate|.*(File|memory_map|_stream)"
    ),
    "polars": re.compile(
        r"(read|scan|write|sink)_|(de)?serialize|sample|shuffle|unique|group_by|join|value_counts"
        r"|mode|top_k|bottom_k|sql|execute"
    ),
}
#: The names of functions that open the paths and URLs in their arguments.
OPENS = re.compile(
    r"(im)?read|scan|open|load|from_(csv|parquet|file)|memory_map|(Parquet|OS|Delta)?(File|Table)$"
    r"|(parse|[cC]onnect(ion)?|sql|query|execute|(Parquet)?[dD]ataset)$"
)
_NEW_ID = re.compile(r"(uuid[1467]|ulid|randomness|urandom)(_|$)")
_URL = re.compile(r"[a-z][\w+]*://")
_SQL_RANDOM = re.compile(r"\b(random|(gen_random_)?uuid\w*)\(", re.IGNORECASE)
#: A longer text is data.
_MAX_TEXT = 20_000


class CompiledCalls:
    def __init__(self, own: OwnFiles) -> None:
        self._own = own
        self.libraries: set[str] = set()

    def on_extension(self, module: str) -> None:
        package = module.partition(".")[0]
        if package not in sys.stdlib_module_names and package not in TRANSPARENT:
            self.libraries.add(library_of(package))

    def add_loaded(self) -> None:
        """Adds the libraries that this process has imported already."""
        for package in _loaded_extensions(len(sys.modules)):
            self.on_extension(package)

    def effects_of(self, module: str, name: str, arguments: Iterable[object]) -> Iterator[Effect]:
        library = library_of(module)
        if library == "numpy" and _is_numpy_clock([name], list(_texts_in(arguments))):
            yield Effect.of(Kind.CLOCK)
        if library not in self.libraries:
            return
        if _NEW_ID.match(name) or (library == "torch" and name in ("seed", "initial_seed")):
            yield Effect.of(Kind.RANDOM)
        if OPENS.match(name):
            yield from self._effects_of_opening(library, name, list(_texts_in(arguments)))
        if library not in _UNREPEATABLE:
            yield Effect(Kind.COMPILED, f"called the compiled library {library}")
        elif _UNREPEATABLE[library].match(name):
            yield Effect(Kind.COMPILED, f"called {name}() of {library}")

    def _effects_of_opening(self, library: str, name: str, texts: list[str]) -> Iterator[Effect]:
        is_driver = "paramstyle" in getattr(sys.modules.get(library), "__dict__", ())  # PEP 249
        if library == "duckdb":  # It has no server, and each connection has its own random seed.
            yield Effect(Kind.OWN_DATABASE, "opened a DuckDB connection")
        elif is_driver and name == "connect":
            yield Effect.of(Kind.DATABASE)
        for text in texts:
            if is_driver and mentioned_clock(text):
                yield Effect.of(Kind.CLOCK)
            if is_driver and _SQL_RANDOM.search(text):
                yield Effect.of(Kind.RANDOM)
            for part in re.split("['\"]", text) if is_driver else [text]:  # SQL quotes its paths.
                if effect := effect_of_reading(self._own, part):
                    yield effect


def effect_of_reading(own: OwnFiles, text: str) -> Effect | None:
    """Returns the effect of opening a URL, a path or a pattern. Any other text has none."""
    text = os.path.expanduser(text.removeprefix("file://").replace("\0", ""))
    if _URL.match(text):
        return Effect.of(Kind.NETWORK)
    before, star, _ = text.partition("*")
    path = os.path.dirname(before) if star else text
    return own.effect_on(Kind.READ, path) if path.strip("./") and os.path.exists(path) else None


@cache
def library_of(module: str) -> str:
    """Extensions are often in a package of their own, such as `_duckdb` or `psycopg_binary`."""
    return re.sub(r"^_|(_binary|_runtime|_c\b|\.).*", "", module)


def names_numpy_clock(code: CodeType) -> bool:
    """Returns True if code, or a function in it, has something like `datetime64("now")`."""
    if _is_numpy_clock(code.co_names, list(_texts_in(code.co_consts))):
        return True
    return any(names_numpy_clock(each) for each in code.co_consts if isinstance(each, CodeType))


def _is_numpy_clock(names: Iterable[str], texts: list[str]) -> bool:
    if CLOCK_WORDS.isdisjoint(texts):
        return False
    return any(each.startswith(("datetime64", "busday_")) for each in (*names, *texts))


def _texts_in(values: Iterable[object]) -> Iterator[str]:
    for value in values:
        # One file stands for a list of them.
        first = value[0] if (type(value) is list or type(value) is tuple) and value else value
        if issubclass(type(first), str | PurePath) and len(text := str(first)) <= _MAX_TEXT:
            yield text


@lru_cache(maxsize=8)
def _loaded_extensions(module_count: int) -> set[str]:
    """`module_count` is only the key of the cache."""
    suffixes, found = tuple(EXTENSION_SUFFIXES), set()
    for name, module in list(sys.modules.items()):
        if issubclass(type(module), ModuleType):
            names = object.__getattribute__(module, "__dict__")  # `vars` would load a lazy module.
            if str(names.get("__file__")).endswith(suffixes):
                found.add(name.partition(".")[0])
    return found
