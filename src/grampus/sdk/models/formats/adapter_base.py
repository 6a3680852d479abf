"""Checks that an adapter gets the model that it was trained on. Any of that size would load.

An adapter records only the name or folder of its base, and sometimes a revision.
"""

from __future__ import annotations

import filecmp
import re
from pathlib import Path
from typing import NamedTuple

from grampus.domain.huggingface import ADAPTER_CONFIG
from grampus.errors import InvalidInput, Problem
from grampus.sdk.models.formats.adapter_folder import REPOSITORY
from grampus.sdk.models.formats.huggingface_folder import read_json

#: A folder in the cache of the hub's client.
_CACHED = re.compile(r"models--([^/]+)/snapshots/(\w+)/?\Z")
_COMMIT = re.compile(r"[0-9a-f]{7,40}")


class BaseName(NamedTuple):
    #: A repository or a folder.
    name: str
    commit: str = ""
    #: A branch or tag.
    label: str = ""


def read_name(name: str, *revisions: str) -> BaseName:
    if cached := _CACHED.search(name):
        return BaseName(cached[1].replace("--", "/"), cached[2])
    labels = (each for each in revisions if not _COMMIT.fullmatch(each))
    return BaseName(name, next(filter(_COMMIT.fullmatch, revisions), ""), next(labels, ""))


def check_base(adapter: Path, base: Path, on_hub: BaseName | None) -> tuple[str, ...]:
    """Raises InvalidInput for another model. Returns a note if there is no way to tell."""
    config = read_json(adapter / ADAPTER_CONFIG, dict)
    name = str(config.get("base_model_name_or_path") or "")
    recorded = read_name(name, str(config.get("revision") or ""))
    given = on_hub or read_name(base.absolute().as_posix())
    is_same = _compare_weights(Path(name), base) if name else None
    if is_same is None and name:
        is_same = _compare_names(recorded, given)
    trained_on = "@".join(filter(None, recorded)) or "a model that it doesn't name"
    if is_same is None:
        return (
            f"the adapter was trained on {trained_on}, and Grampus can't check that {given.name}"
            " has the same weights. If it doesn't, the answers will be wrong",
        )
    if not is_same:
        text = (
            f"the adapter was trained on {trained_on}, and would give wrong answers with another"
            " model. Pass that one as --base-model. If yours has the same weights, set"
            f' `base_model_name_or_path` to "{given.name}" and `revision` to null in a local copy'
            " of the adapter"
        )
        raise InvalidInput([Problem(text, ADAPTER_CONFIG)])
    return ()


def _compare_weights(recorded: Path, given: Path) -> bool | None:
    """Returns None unless both folders have their weights in the same format and shards."""
    for pattern in ("model*.safetensors", "pytorch_model*.bin"):
        pairs = [(recorded / each.name, each) for each in given.glob(pattern)]
        try:
            if pairs:
                return all(a.samefile(b) or filecmp.cmp(a, b, shallow=False) for a, b in pairs)
        except OSError:
            continue
    return None


def _compare_names(recorded: BaseName, given: BaseName) -> bool | None:
    names = recorded.name.lower(), given.name.lower()
    if not all(map(REPOSITORY.fullmatch, names)):
        return None if len({Path(each).name for each in names}) == 1 else False
    if names[0] != names[1] or not given.commit.startswith(recorded.commit):
        return False
    if not recorded.label:
        return True
    return recorded.label == given.label if given.label else None
