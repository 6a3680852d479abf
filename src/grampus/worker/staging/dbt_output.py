"""Recognizes the files that dbt writes again on every run, which nobody misses.

Its folders can have any name, and people put databases and exports into them too. So a file counts
by its own name and by the files around it.
"""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from functools import cache

_LOG = re.compile(r"dbt\.log(\.\d+)?")
_TARGET = re.compile(
    r"(manifest|semantic_manifest|run_results|graph_summary|catalog|sources|perf_info|osi_document)"
    r"\.json|partial_parse\.msgpack|graph\.gpickle|(static_)?index\.html"
    r"|(compiled|run)/[^/]+/.+\.(sql|py|csv)"
)
#: For a file that marks one of dbt's folders: the paths that dbt writes there.
_WRITTEN_BESIDE = {
    "partial_parse.msgpack": _TARGET,
    "graph.gpickle": _TARGET,
    "dbt_project.yml": re.compile(r"package-lock\.yml|dbt_packages/[^/]+/.+"),
    "profiles.yml": re.compile(r"\.user\.yml"),
}


def without_dbt_output(top: str, paths: Sequence[str]) -> list[str]:
    """Returns the paths, relative to the folder `top`, that aren't dbt's logs or build output."""

    @cache
    def patterns_in(folder: str) -> list[re.Pattern[str]]:
        marks = (mark for mark in _WRITTEN_BESIDE if os.path.exists(f"{top}/{folder}/{mark}"))
        return [_WRITTEN_BESIDE[mark] for mark in marks]

    def is_output(path: str) -> bool:
        parts = path.split("/")
        return bool(_LOG.fullmatch(parts[-1])) or any(
            pattern.fullmatch("/".join(parts[depth:]))
            for depth in range(len(parts))
            for pattern in patterns_in("/".join(parts[:depth]))
        )

    return [path for path in paths if not is_output(path)]
