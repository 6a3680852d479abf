"""Decides which partitions of your folder an upload takes, and refuses a mistaken folder."""

from __future__ import annotations

from pathlib import Path

from grampus.datasets.named_folders import require_root, split_folder
from grampus.datasets.partition_layout import Layout, Tree, Writer, list_tree, plan_layout
from grampus.domain.datasets.partition_names import LOOSE, depth_of, takes_all, with_parents
from grampus.errors import UsageError
from grampus.sdk.datasets.addresses import Address
from grampus.sdk.datasets.folders import check_source


def plan_upload(root: Path, address: Address, depth: int, example: str) -> Layout:
    """`depth` is the dataset's, or 0. `example` is one of its partitions, or ""."""
    selector, is_whole = address.selector, takes_all(address.selectors)
    require_root(root, f"{selector}/{example}")
    if 0 < depth < depth_of(selector):
        raise UsageError(
            f"{selector} is deeper than the partitions of {address.name}, which are replaced whole."
            f" Write {address.name}/{with_parents(selector)[depth - 1]}"
        )
    tree = list_tree(root) if is_whole else _list_named(root, selector)
    if selector:  # An empty folder that a tool has left behind must not wipe out a partition.
        filled = {parent for file in tree.files for parent in with_parents(file)}
        tree = Tree(tree.files, [x for x in tree.folders if x in filled or x == selector])
    if not depth and not is_whole:
        depth = max(depth_of(selector), plan_layout(tree, Writer(), ()).depth)
    layout = plan_layout(tree, Writer(address.selectors if is_whole else (), depth=depth), ())
    if not is_whole:
        layout.paths.pop(LOOSE, None)
    if selector and not any(layout.paths):
        raise UsageError(
            f"{root} has no {'partitions' if is_whole else f'folder {selector}'}. Name the"
            " dataset's folder,"
            f" with the files in {root / ('KEY=VALUE' if is_whole else selector)}"
        )
    _check_levels(root, tree, layout, expects_keys="=" in example or not depth)
    return layout


def _list_named(root: Path, selector: str) -> Tree:
    files, folders = dict[str, int](), list[str]()
    for path in split_folder(root, [selector]).named:
        if not (root / path).is_dir():
            files[path] = (root / path).lstat().st_size
            continue
        check_source(root / path)
        tree = list_tree(root / path)
        files |= {f"{path}/{file}": size for file, size in tree.files.items()}
        folders += [path, *(f"{path}/{folder}" for folder in tree.folders)]
    return Tree(files, folders)


def _check_levels(root: Path, tree: Tree, layout: Layout, *, expects_keys: bool) -> None:
    leaves = set(filter(None, layout.paths.values()))
    for folder in sorted(tree.folders):
        leaf, _, level = folder.rpartition("/")
        key, has_key, _ = level.partition("=")
        if leaf not in leaves or not has_key:
            continue
        if f"/{key}=" in f"/{leaf}":
            raise UsageError(
                f"{root / folder} names {key} twice. Move its files into {root / leaf}"
            )
        if expects_keys and "=" not in (first := leaf.partition("/")[0]):
            raise UsageError(
                f"{leaf} would become one partition, although it contains {level}. Name the"
                f" folder {root / first}, or create the dataset with a star per level: NAME/*/*"
            )
