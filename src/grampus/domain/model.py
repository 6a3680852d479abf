"""Versions of models: their files, their inputs and outputs, and their requirements.

The manifest describes all of that. A version is identified by the hash of its manifest, so equal
content is the same version.
"""

from __future__ import annotations

import hashlib
import re
from enum import StrEnum
from typing import NamedTuple

import msgspec
from msgspec import Struct
from msgspec.structs import replace

#: A file is stored in parts of at most this many bytes, each of which is a blob.
PART_BYTES = 64 << 20
#: Maximum number of files of one version, and their maximum total size in bytes. With these limits,
#: the hashes of all parts fit into the command that adds the version.
MAX_FILES, MAX_MODEL_BYTES = 5_000, 64 << 30
#: Path of the empty file that marks a version as strict. The mark is a file because released
#: clients and workers refuse a manifest with a field that they do not know.
STRICT_MARK = "grampus/strict"
#: Path of the file with the address that a version was downloaded from, with its commit.
SOURCE_PATH = "grampus/source"
#: Path of the JSON list of the inputs of a callable that are files.
FILE_INPUTS_PATH = "grampus/file-inputs.json"
NEEDS_PROGRAM = (
    "Grampus can't open these files by itself. To serve them, add `shell` with your program to the"
    " service, which finds them in $GRAMPUS_MODEL_DIR"
)
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]{0,62}\Z")


class ModelFormat(StrEnum):
    """What the files are, and therefore which library opens them."""

    #: A graph of operators: data, no code.
    ONNX = "onnx"
    #: A folder with the file `MLmodel`, opened as `pyfunc`. It can contain code.
    MLFLOW = "mlflow"
    #: An estimator of scikit-learn, as a pickle. Opening it runs code.
    SKLEARN = "sklearn"
    #: A Python function or class, `module:name`.
    CALLABLE = "callable"
    #: A folder of transformers or sentence-transformers. See `domain.huggingface`.
    HUGGINGFACE = "huggingface"
    #: Any other files. Only a program of the user can serve them.
    FILES = "files"


#: The formats of a folder that has no Python objects or modules of its own.
FOLDER_FORMATS = (ModelFormat.HUGGINGFACE, ModelFormat.FILES)


class Tensor(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """Name, type and shape of an input or output."""

    name: str
    #: As in the Open Inference Protocol: BOOL, INT64, FP32, BYTES, ...
    datatype: str
    #: -1 stands for any size of a dimension. The first dimension is the number of rows. () stands
    #: for any shape.
    shape: tuple[int, ...]
    #: Names of the columns in the second dimension, if they are known. A request may also contain
    #: the columns as separate inputs with these names.
    columns: tuple[str, ...] = ()


class Signature(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """What a model takes and returns."""

    inputs: tuple[Tensor, ...]
    outputs: tuple[Tensor, ...] = ()


class ModelFile(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """One file of a version."""

    #: Relative path in normal form: with `/`, without `..`, and not a link.
    path: str
    size: int
    #: Hashes of the blobs whose contents make up the file, in order; () for an empty file.
    parts: tuple[str, ...]


def column_names(signature: Signature | None) -> tuple[str, ...]:
    """Returns the columns of a model's only input, or else the names of its inputs."""
    inputs = () if signature is None else signature.inputs
    if len(inputs) == 1:
        return inputs[0].columns
    return tuple(tensor.name for tensor in inputs)


class Manifest(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """Everything that a process needs to open a version of a model."""

    format: ModelFormat
    files: tuple[ModelFile, ...]
    #: The part of the model that is opened: a path in `files`, or `module:name` for a callable.
    #: It is "" for plain files without a main one.
    entry: str
    #: None if the model does not describe its inputs.
    signature: Signature | None = None
    #: Lines of a requirements file. () if the worker's own environment has everything.
    requires: tuple[str, ...] = ()
    #: Path of an example input in `files`, or "". It is a request of the Open Inference Protocol.
    example: str = ""
    #: Path of an `npz` file in `files` with `x` and `y`, or "". It is used to evaluate incremental
    #: updates.
    holdout: str = ""
    #: Names of the initializers of an ONNX model that an incremental update may replace.
    replaceable: tuple[str, ...] = ()
    #: Hashes of the data of the newest incremental updates, in order. They prevent that the same
    #: data is learned twice, for example when a task is retried.
    learned: tuple[str, ...] = ()

    def content(self) -> bytes:
        """Returns the canonical bytes, with the files in the order of their paths. Their SHA-256
        identifies the version."""
        ordered = tuple(sorted(self.files, key=lambda file: file.path))
        return _ENCODER.encode(replace(self, files=ordered))

    @property
    def strict(self) -> bool:
        """True if the version refuses input that it would have to guess, and answers in the shape
        of its own library. Every version does, unless it was added with the option `lenient`."""
        return any(file.path == STRICT_MARK for file in self.files)

    def with_strict(self, strict: bool) -> Manifest:
        """Returns the manifest with or without the mark of a strict version."""
        mark = (ModelFile(STRICT_MARK, 0, ()),) if strict else ()
        return replace(self, files=(*self.own_files, *mark))

    @property
    def own_files(self) -> tuple[ModelFile, ...]:
        """The files without the mark of a strict version."""
        return tuple(file for file in self.files if file.path != STRICT_MARK)

    @property
    def size(self) -> int:
        """The size of all files in bytes."""
        return sum(file.size for file in self.files)

    @property
    def blobs(self) -> list[str]:
        """The hashes of all parts of files, each one once, in order."""
        return sorted({part for file in self.files for part in file.parts})


_ENCODER = msgspec.json.Encoder(order="sorted")
_DECODER = msgspec.json.Decoder(Manifest)


def read_manifest(content: bytes) -> Manifest:
    """Returns the manifest for bytes of `Manifest.content`. Raises msgspec.ValidationError."""
    return _DECODER.decode(content)


def manifest_hash(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


class ModelOrigin(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """Which attempt has made a version."""

    run: str
    workflow: str
    task: str
    attempt: int


class ModelReference(NamedTuple):
    """`delay`, `delay@prod` or `delay@3`."""

    model: str
    #: The alias, which can name another version later. None if `version` is set, or if the
    #: reference stands for the newest version.
    alias: str | None = None
    version: int | None = None

    def __str__(self) -> str:
        which = self.alias or self.version
        return self.model if which is None else f"{self.model}@{which}"


def read_reference(text: str) -> ModelReference | None:
    """Parses a reference such as `delay@prod`. Returns None if `text` is not a valid reference."""
    model, at, which = text.partition("@")
    if not is_model_name(model):
        return None
    if not at:
        return ModelReference(model)
    if which.isascii() and which.isdigit():
        return ModelReference(model, version=int(which)) if 0 < len(which) < 10 else None
    return ModelReference(model, which) if is_model_name(which) else None


def is_model_name(text: str) -> bool:
    """Returns True if this is a valid name for a model or an alias. An alias must not be a
    number."""
    return _NAME.match(text) is not None
