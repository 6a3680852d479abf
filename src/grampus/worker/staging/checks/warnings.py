"""The warnings for an attempt under which a shared folder has changed.

Later attempts get the original, but those that had the folder at the same time can't.
"""

from __future__ import annotations


def describe_changed_bundle(path: str) -> str:
    return (
        f"the files beside its module changed while it ran{_example(path)}, and warm tasks share"
        " them. Later tasks get the originals. Write to the working folder instead"
    )


def are_inside_packages(added: frozenset[str]) -> bool:
    """Packages generate such files, so they only get a warning if another run can see them."""
    return bool(added) and all("/" in path.partition("/site-packages/")[2] for path in added)


def describe_changed_environment(path: str) -> str:
    return (
        f"its Python environment changed while it ran{_example(path)}, and other tasks share it."
        " Later tasks get the original. List packages in `requires`, and write files elsewhere"
    )


def describe_changed_model(path: str) -> str:
    return (
        f"the files of its model changed while it ran{_example(path)}, and other tasks share them."
        " Later tasks get the originals. Copy files to the working folder before you change them"
    )


def _example(path: str) -> str:
    return f" ({path})" if path != "." and path.isprintable() else ""
