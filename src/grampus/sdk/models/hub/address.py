"""Reads `hf://OWNER/REPO[@REVISION][/PATH]`, and selects the files to download. It does no I/O."""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import NamedTuple
from urllib.parse import unquote

from grampus.domain.scalars.suggestions import did_you_mean
from grampus.errors import InvalidInput, Problem
from grampus.sdk.models.formats.weight_files import choose_files, is_huggingface

SCHEME = "hf://"
_NAME = r"[A-Za-z0-9][\w.-]*"
_ADDRESS = re.compile(
    rf"hf://(?:models/)?({_NAME}/{_NAME})(?:@(refs/pr/\d+|[^/]+))?(?:/(.*?))?/?", re.ASCII
)
_SHARD = re.compile(r"-\d{5}-of-\d{5}(?=\.gguf\Z)")
#: Hidden files, and paths that would leave the folder, on Windows too.
_SKIPPED = re.compile(r"(\A|/)(\.|/|\Z|.:)|\\")
_MAX_NAMES_SHOWN = 8


class HubAddress(NamedTuple):
    repository: str
    #: A branch, tag or commit.
    revision: str = "main"
    #: A file or folder in the repository, or "" for all of it.
    path: str = ""

    def __str__(self) -> str:
        revision = "" if self.revision == "main" else f"@{self.revision}"
        return f"{SCHEME}{self.repository}{revision}/{self.path}".removesuffix("/")


def read_address(text: str) -> HubAddress:
    """Raises InvalidInput."""
    found = _ADDRESS.fullmatch(text)
    if found is None:
        allowed = "hf://OWNER/REPO, optionally followed by @REVISION and /PATH"
        raise InvalidInput([Problem("names no model on the hub", text, allowed=allowed)])
    return HubAddress(found[1], unquote(found[2] or "main"), found[3] or "")


def select_files(address: HubAddress, listed: Collection[str]) -> tuple[list[str], list[str]]:
    """Returns which files of the repository make up the model, and which are left out as copies of
    its weights. Raises InvalidInput."""
    paths = [each for each in listed if not _SKIPPED.search(each)]
    if address.path in paths:
        return _with_its_parts(address.path, paths), []
    prefix = f"{address.path}/" if address.path else ""
    inside = [each.removeprefix(prefix) for each in paths if each.startswith(prefix)]
    if not inside:
        text = f"the repository has no such file or folder{did_you_mean(address.path, paths)}"
        raise InvalidInput([Problem(text, str(address))])
    if is_huggingface(inside):
        chosen = choose_files(inside)
        return [prefix + each for each in chosen], sorted({*inside} - {*chosen})
    models = {_SHARD.sub("", each): each for each in sorted(inside, reverse=True)}
    variants = sorted(each for each in models.values() if each.endswith((".gguf", ".onnx")))
    if len(variants) > 1:
        text = f"has several variants of the model: name one, such as {address}/{variants[0]}"
        allowed = ", ".join(variants[:_MAX_NAMES_SHOWN])
        raise InvalidInput([Problem(text, str(address), allowed=allowed)])
    return [prefix + each for each in inside], []


def _with_its_parts(path: str, paths: Collection[str]) -> list[str]:
    """Returns a file with the other shards of a GGUF model, or the weights of an ONNX model."""
    whole = _SHARD.sub("", path)
    return sorted(
        each
        for each in paths
        if _SHARD.sub("", each) == whole or each.startswith((f"{path}_data", f"{path}.data"))
    )
