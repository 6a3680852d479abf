"""Finds the patterns that match a partition, without looking at all patterns.

Each date has patterns of its own, such as `store=*/day=5`, but they share a few *shapes*: where
their stars are. A shape turns a partition's name into the only pattern of that shape that matches.
"""

from __future__ import annotations

#: For each level, how many characters stand before and after its star, or None if it has no star.
Shape = tuple[tuple[int, int] | None, ...]


def with_single_stars(pattern: str) -> str:
    """Lets one star in each level stand for all that lies between its first and last one."""
    levels = (level.split("*") for level in pattern.split("/"))
    return "/".join(f"{x[0]}*{x[-1]}" if len(x) > 1 else x[0] for x in levels)


def shape_of(pattern: str) -> Shape:
    levels = (level.split("*") for level in pattern.split("/"))
    return tuple((len(x[0]), len(x[-1])) if len(x) > 1 else None for x in levels)


def pattern_for(shape: Shape, name: str) -> str | None:
    """Returns None if no pattern of this shape matches the name, or a folder above it."""
    levels, pattern = name.split("/"), []
    if len(levels) < len(shape):
        return None
    for star, level in zip(shape, levels, strict=False):
        if star is None:
            pattern.append(level)
        elif sum(star) <= len(level):
            pattern.append(f"{level[: star[0]]}*{level[len(level) - star[1] :]}")
        else:
            return None
    return "/".join(pattern)
