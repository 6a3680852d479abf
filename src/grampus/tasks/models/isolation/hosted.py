"""The functions that `IsolatedModel` calls in the model's process, which has one open version."""

from __future__ import annotations

import atexit
import shutil
import tempfile
from pathlib import Path
from typing import Any

from grampus.tasks.models.isolation.messages import mark_as_own
from grampus.tasks.models.model import Model
from grampus.tasks.models.opening import open_model

#: The files of a version's folder: each one's path, mode and content.
Packed = tuple[tuple[str, int, bytes], ...]
#: The attributes that `LoadedModel` reads.
_FACTS = ("signature", "listed_signature", "has_own_types", "param_names", "json_inputs", "strict")
_model: Model
_folder: Path


def open_version(source: Path | Packed) -> dict[str, Any]:
    """Returns the model's attributes."""
    global _model, _folder
    _folder = source if isinstance(source, Path) else _unpack(source)
    mark_as_own(_folder)
    _model = open_model(_folder)
    return {name: getattr(_model, name) for name in _FACTS if hasattr(_model, name)}


def call_method(name: str, *arguments: Any) -> Any:
    return getattr(_model, name)(*arguments)


def pack_learned() -> Packed:
    """Returns the version's files, with what the model has learned since it was opened."""
    with tempfile.TemporaryDirectory(prefix="grampus-model-") as copy:
        shutil.copytree(_folder, copy, dirs_exist_ok=True, copy_function=shutil.copyfile)
        _model.save(Path(copy, "files"))
        return pack(Path(copy))


def pack(folder: Path) -> Packed:
    return tuple(
        (path.relative_to(folder).as_posix(), path.stat().st_mode, path.read_bytes())
        for path in sorted(folder.rglob("*"))
        if path.is_file() and path.parent.name != "__pycache__"
    )


def _unpack(files: Packed) -> Path:
    folder = Path(tempfile.mkdtemp(prefix="grampus-model-"))
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    for name, mode, content in files:
        path = folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
        path.chmod(mode)
    return folder
