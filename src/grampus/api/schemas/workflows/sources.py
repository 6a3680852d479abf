"""Bodies of the routes for the origin and the code of versions."""

from __future__ import annotations

from typing import Literal

from pydantic import Field

from grampus.api.schemas.base import Answer, Time

_HUNKS = "Hunks of a unified diff, without file names; empty if the texts are equal."


class OriginAnswer(Answer):
    """Where a version comes from, as its client has reported. Unknown texts are empty."""

    source: str = Field(description="The project that deployed it; empty if applied by hand.")
    file: str = Field(description="The file that declares it, within the project or repository.")
    commit: str
    branch: str
    author: str = Field(description="The author of the commit.")
    message: str = Field(description="The first line of the commit's message.")
    committed_at: Time | None
    dirty: bool = Field(description="True if files had changes that were not committed.")
    restored: int | None = Field(description="For a rollback: the version that it brought back.")
    files_only: bool = Field(description="True if only the files of its project have changed.")


class DefinitionText(Answer):
    name: str
    version: int
    yaml: str = Field(description="The definition as a YAML file, with passwords hidden.")


class SourceFileInfo(Answer):
    path: str
    size: int


class SourceFileList(Answer):
    """The files that were published with a version."""

    name: str
    version: int
    stored: bool = Field(description="False if the files were deleted with their workflow.")
    main: str | None = Field(description="The file to show first; null if there are no files.")
    files: list[SourceFileInfo] = Field(description="Sorted by path.")


class SourceFileAnswer(Answer):
    path: str
    size: int
    text: str | None = Field(description="Null for a binary file.")
    truncated: bool = Field(description="True if `text` is only the beginning of the file.")


class FileDiff(Answer):
    path: str
    change: Literal["added", "removed", "changed"]
    diff: str = Field(description=_HUNKS)
    note: str = Field(description="Why `diff` is empty, such as `binary`.")


class DiffAnswer(Answer):
    """The differences between two versions, in definition and code."""

    name: str
    from_version: int | None = Field(description="Null if there is no earlier version.")
    to_version: int
    definition: str = Field(description=f"For the definitions as YAML. {_HUNKS}")
    code: Literal["shown", "forbidden", "deleted"] = Field(
        description="`forbidden`: the files differ, and only authors may read them. `deleted`: the"
        " files of a version are gone. In both cases `files` is empty."
    )
    files: list[FileDiff] = Field(description="The files that differ, sorted by path.")
