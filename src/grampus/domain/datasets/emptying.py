"""The error of a writer that would lose data without `allow_empty`."""

from __future__ import annotations

from collections.abc import Sequence

_ALLOW = "add `allow_empty: true` to its entry in `writes`"


def describe_emptied(dataset: str, parts: Sequence[str] = (), *, has_written: bool = False) -> str:
    """`parts` are the partitions that would lose their data. With `has_written`, it has cleared
    its folder and written others, as many tools do when they are asked to overwrite."""
    shown = f"{dataset}/{parts[0]}" if parts else f"dataset {dataset}"
    shown += f" and {len(parts) - 1:,} more" if parts[1:] else ""
    if has_written:
        return (
            f"it has deleted every partition that it didn't write, such as {dataset}/{parts[0]}, so"
            f" nothing was saved. To keep those, write `{dataset}/*` with `replace: true`. To"
            f" replace the whole table, write `{dataset}` with `replace: true`, or {_ALLOW}"
        )
    return f"it would empty {shown}, so nothing was saved. If you mean that, {_ALLOW}"
