"""Makes sure that a model with an adapter, such as LoRA, is opened with it."""

from __future__ import annotations

import json
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.util import find_spec
from pathlib import Path

from grampus.domain.huggingface import (
    ADAPTER_CONFIG,
    applied_adapters,
    describe_lost_adapter,
    has_adapter_weights,
)
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.model import ModelFolder, missing_library

_MERGE = "Save the result of `model.merge_and_unload()` and the tokenizer into a new folder"
#: The limit of the safetensors format.
_MAX_HEADER_BYTES = 100_000_000


def check_adapters(version: ModelFolder) -> None:
    """Raises TaskFailure where transformers would silently skip an adapter, or a part of it."""
    manifest = version.manifest
    paths = {file.path for file in manifest.files}
    for folder in applied_adapters(paths):
        if not has_adapter_weights(folder, paths):
            raise TaskFailure(f"this version {describe_lost_adapter(manifest)}")
        if find_spec("peft") is None:
            raise missing_library("peft", "the model's adapter")
        if json.loads((version.files / folder / ADAPTER_CONFIG).read_bytes()).get("use_dora"):
            raise TaskFailure(f"transformers loads only a part of a DoRA adapter. {_MERGE}")


def check_base_weights(version: ModelFolder) -> None:
    """Raises TaskFailure if they have the names that peft gives the layers it wraps."""
    for path in sorted(version.files.glob("model*.safetensors")):
        with path.open("rb") as file:
            size = int.from_bytes(file.read(8), "little")
            header = file.read(min(size, _MAX_HEADER_BYTES))
        if b'.base_layer.weight"' in header:
            raise TaskFailure(
                f"{path.name} was saved while peft was wrapping the model's layers, so transformers"
                f" would fill them with random weights. {_MERGE}"
            )


@contextmanager
def with_own_base(version: ModelFolder) -> Iterator[Path]:
    """Yields a folder with the version's files, in which each adapter names the model next to it as
    its base. sentence-transformers would look for it on the hub, or where it was trained."""
    adapters = applied_adapters({file.path for file in version.manifest.files})
    if not adapters:
        yield version.files
        return
    with tempfile.TemporaryDirectory(prefix="grampus-adapter-") as links:
        files = version.files.resolve()
        for file in version.manifest.own_files:
            Path(links, file.path).parent.mkdir(parents=True, exist_ok=True)
            Path(links, file.path).symlink_to(files / file.path)
        for folder in adapters:
            path = Path(links, folder, ADAPTER_CONFIG)
            config = json.loads(path.read_bytes())
            config["base_model_name_or_path"] = str(files / folder)
            path.unlink()
            path.write_text(json.dumps(config))
        yield Path(links)
