"""The type of a param that is declared by its default alone."""

from __future__ import annotations

from typing import cast

from grampus.domain.workflow import ParamType


def infer(default: object) -> ParamType:
    for kind, name in ((bool, "bool"), (int, "int"), (float, "float"), (str, "str")):
        if isinstance(default, kind):
            return cast("ParamType", name)
    return "list" if isinstance(default, list | tuple) else "json"
