"""Chooses one copy of the weights among the files of a Hugging Face model.

A repository often has them for several frameworks, and a trainer's folder also has checkpoints.
This module only looks at paths.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from pathlib import PurePosixPath

#: The names that transformers and sentence-transformers load, the preferred ones first.
_LOADED = (
    re.compile(r"model(\.safetensors)?(-\d+-of-\d+)?\.safetensors(\.index\.json)?"),
    re.compile(r"pytorch_model(-\d+-of-\d+)?\.bin(\.index\.json)?"),
)
_WEIGHTS = re.compile(
    r".*\.(safetensors|bin|pt|pth|ckpt|h5|msgpack|ot|onnx|onnx_data|tflite|gguf|nemo)"
    r"(\.index(\.\w+)?\.json)?"
)
_OTHER_FOLDERS = re.compile(r"onnx|openvino|coreml|original|runs|checkpoint-\d+")
_CONFIGS = ("config.json", "modules.json")


def is_huggingface(paths: Collection[str]) -> bool:
    """Returns True if these are the files of a model that the libraries of Hugging Face load."""
    return any(name in paths for name in _CONFIGS) and any(map(_is_loaded, choose_files(paths)))


def choose_files(paths: Collection[str]) -> list[str]:
    """Returns the paths without other copies of the weights. Each module of a model has a folder of
    its own, so the format is chosen for each folder."""
    usable = [PurePosixPath(each) for each in paths]
    usable = [each for each in usable if not any(map(_OTHER_FOLDERS.fullmatch, each.parts[:-1]))]
    chosen = [each for each in usable if not _WEIGHTS.fullmatch(each.name)]
    for folder in {each.parent for each in usable}:
        for names in _LOADED:
            found = [
                each for each in usable if each.parent == folder and names.fullmatch(each.name)
            ]
            if any(each.suffix != ".json" for each in found):
                chosen += found
                break
    return sorted(map(str, chosen))


def _is_loaded(path: str) -> bool:
    return any(names.fullmatch(PurePosixPath(path).name) for names in _LOADED)
