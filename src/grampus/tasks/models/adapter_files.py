"""Finds what transformers would load wrongly among the files of a fine-tuned model."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from fnmatch import fnmatchcase
from pathlib import Path

from grampus.domain.huggingface import ADAPTER_CONFIG, applied_adapters
from grampus.domain.model_obstacles import ALORA_MARK, DORA_MARK, WRAPPED_MARK

#: The limit of the safetensors format.
_MAX_HEADER_BYTES = 100_000_000


def find_marks(files: Mapping[str, Path], *, has_own_code: bool) -> Iterator[str]:
    """Yields keys of `MARKS`. A model's own code may wrap its layers again."""
    paths = (files[folder + ADAPTER_CONFIG] for folder in applied_adapters(files))
    configs = [json.loads(each.read_bytes()) for each in paths]
    for setting, mark in (("use_dora", DORA_MARK), ("alora_invocation_tokens", ALORA_MARK)):
        if any(each.get(setting) for each in configs):
            yield mark
    weights = (files[n] for n in files if "/" not in n and fnmatchcase(n, "model*.safetensors"))
    if not has_own_code and any(map(_has_wrapped_layers, weights)):
        yield WRAPPED_MARK


def _has_wrapped_layers(path: Path) -> bool:
    with path.open("rb") as file:
        size = int.from_bytes(file.read(8), "little")
        return b'.base_layer.weight"' in file.read(min(size, _MAX_HEADER_BYTES))
