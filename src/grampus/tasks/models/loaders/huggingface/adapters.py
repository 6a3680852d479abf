"""Makes sure that a model with an adapter, such as LoRA, is opened with it."""

from __future__ import annotations

import json
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.util import find_spec
from pathlib import Path

from grampus.domain.huggingface import ADAPTER_CONFIG, applied_adapters
from grampus.domain.model_obstacles import MARKS
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.adapter_files import find_marks
from grampus.tasks.models.model import ModelFolder, missing_library


def check_adapters(version: ModelFolder, *, has_own_code: bool) -> None:
    """Raises TaskFailure where transformers would silently skip an adapter, or a part of it."""
    files = {file.path: version.files / file.path for file in version.manifest.files}
    if applied_adapters(files) and find_spec("peft") is None:
        raise missing_library("peft", "the model's adapter")
    for mark in find_marks(files, has_own_code=has_own_code):  # Versions of 0.3.0 record none.
        raise TaskFailure(MARKS[mark])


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
