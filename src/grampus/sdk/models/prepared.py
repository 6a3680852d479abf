"""Defines a model whose files are known, but not hashed yet."""

from __future__ import annotations

from msgspec import Struct
from msgspec.structs import replace

from grampus.domain.model import SOURCE_PATH, ModelFormat, Signature
from grampus.sdk.models.model_files import SourceFile


class Doubts(Struct, frozen=True):
    """Notes about what a model does not record of its columns, or "". They are shown unless the
    caller declares it."""

    names: str = ""
    types: str = ""


class Gaps(Struct, frozen=True):
    """What a model may lack to answer as it did when it was made."""

    #: Why its packages are unknown, or "". The caller can name them instead.
    packages: str = ""
    #: The modules that it imports, and that aren't among its files.
    modules: tuple[str, ...] = ()
    #: Why it can't work in any case, or "".
    fault: str = ""


class PreparedModel(Struct, frozen=True):
    """A model before its upload. The fields are those of `domain.model.Manifest`."""

    format: ModelFormat
    files: tuple[SourceFile, ...]
    entry: str
    signature: Signature | None = None
    requires: tuple[str, ...] = ()
    example: str = ""
    holdout: str = ""
    replaceable: tuple[str, ...] = ()
    learned: tuple[str, ...] = ()
    #: Warnings: what a user should know although the model can be added.
    notes: tuple[str, ...] = ()
    #: The opposite of `Manifest.strict`.
    lenient: bool = False
    doubts: Doubts = Doubts()
    gaps: Gaps = Gaps()

    def with_source(self, address: str) -> PreparedModel:
        """Returns the model with a record of where it was downloaded from."""
        content = f"{address}\n".encode()
        files = [each for each in self.files if each.path != SOURCE_PATH]
        return replace(
            self,
            files=(*files, SourceFile(SOURCE_PATH, content, len(content))),
            notes=(f"to get the same files again, use {address}", *self.notes),
        )
