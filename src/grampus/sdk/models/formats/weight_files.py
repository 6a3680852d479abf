"""Chooses one copy of the weights among the files of a Hugging Face model.

A repository often has them for several frameworks, and a trainer's folder also has checkpoints.
Only files whose names are known to be such copies are left out, because any other may be an adapter
or a layer of the model. This module only looks at paths.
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
#: The names of a whole model in any framework and precision.
_COPY = re.compile(
    r"((pytorch_|tf_|flax_|rust_|openvino_)?model|consolidated)"
    r"(\.(fp16|bf16|fp32|safetensors|\d\d)|-\d+-of-\d+)*"
    r"\.(safetensors|bin|h5|msgpack|ot)(\.index(\.\w+)?\.json)?"
    r"|consolidated(\.\d\d)?\.pth"
    r"|((en|de)coder\w*_)?model(_quantized|_optimized|_merged|_fp16)*\.onnx([._]data)?"
    r"|.*\.(tflite|gguf|nemo)"
)
_TRAINER_STATE = re.compile(
    r"training_args\.bin|(optimizer|scheduler|scaler)\.(pt|bin)|rng_state(_\d+)?\.pth"
)
_OTHER_FOLDERS = re.compile(
    r"onnx|openvino|coreml|original|runs|checkpoint-\d+|last-checkpoint|global_step\d+"
)
_CONFIGS = ("config.json", "modules.json")


def is_huggingface(paths: Collection[str]) -> bool:
    """Returns True if these are the files of a model that the libraries of Hugging Face load."""
    return any(name in paths for name in _CONFIGS) and any(map(_is_loaded, choose_files(paths)))


def choose_files(paths: Collection[str]) -> list[str]:
    """Returns the paths without other copies of the weights. Each module of a model has a folder of
    its own, so the format is chosen for each folder."""
    usable = [PurePosixPath(each) for each in paths]
    usable = [each for each in usable if not any(map(_OTHER_FOLDERS.fullmatch, each.parts[:-1]))]
    chosen = {each for each in usable if not _TRAINER_STATE.fullmatch(each.name)}
    for folder in {each.parent for each in usable}:
        names = {each.name for each in usable if each.parent == folder}
        chosen -= {folder / name for name in _find_copies(names)}
    return sorted(map(str, chosen))


def note_left_out(paths: Collection[str]) -> tuple[str, ...]:
    """Returns a note that names all of these paths or their folders, if there are any."""
    names = ", ".join(sorted({*map(_shorten, paths)}))
    return (f"left out other weights and checkpoints: {names}",) if paths else ()


def _shorten(path: str) -> str:
    folders = path.split("/")[:-1]
    for depth, name in enumerate(folders, 1):
        if _OTHER_FOLDERS.fullmatch(name):
            return "/".join(folders[:depth]) + "/"
    return re.sub(r"-\d+-of-", "-*-of-", path)


def _find_copies(names: set[str]) -> set[str]:
    """Returns the files of one folder that repeat the weights that the libraries load from it."""
    for pattern in _LOADED:
        loaded = set(filter(pattern.fullmatch, names))
        if any(not name.endswith(".json") for name in loaded):
            return set(filter(_COPY.fullmatch, names)) - loaded
    return set()


def _is_loaded(path: str) -> bool:
    name = PurePosixPath(path).name
    return not name.endswith(".json") and any(names.fullmatch(name) for names in _LOADED)
