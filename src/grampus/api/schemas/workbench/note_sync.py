"""Bodies of the routes for working copies. They describe the values of `domain.note_sync`."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from grampus.api.schemas.base import Answer, Request
from grampus.domain.note_sync import MAX_BATCH, Action, Outcome


class NoteEntry(Answer):
    path: str
    revision: int = Field(description="Revision of the newest save. A move does not change it.")
    hash: str = Field(description="SHA-256 of its bytes in hexadecimal; empty for a folder.")
    size: int
    executable: bool
    author: str
    version: int
    by_program: bool = Field(description="A program has saved the newest version.")
    saved_ms: int = Field(description="Time of the newest save, in milliseconds since 1970.")


class NoteMove(Answer):
    was: str
    path: str


class FolderChangesAnswer(Answer):
    cursor: str = Field(description="Send it with the next request.")
    revision: int = Field(description="The response includes every change up to this revision.")
    whole: bool = Field(description="`entries` lists the folder and everything below it.")
    restored: bool = Field(
        description="The notes do not continue those of the cursor, as after restoring a backup."
    )
    moves: list[NoteMove] = Field(description="In order. Apply them first.")
    entries: list[NoteEntry] = Field(description="The present state of what has changed.")
    gone: list[str] = Field(description="Files that were deleted.")


class NoteEditRequest(Request):
    path: str = Field(max_length=10_000)
    action: Action = Field(description="`delete` takes a file or an empty folder.")
    seen: int = Field(
        default=0, ge=0, le=2**53, description="The revision that the file must have; 0 for none."
    )
    hash: str = Field(default="", pattern="^([0-9a-f]{64})?$", description="Of an uploaded file.")
    size: int = Field(default=0, ge=0, le=2**53)
    executable: bool = False


class NoteEditsRequest(Request):
    items: list[NoteEditRequest] = Field(max_length=MAX_BATCH)
    by_run: bool = Field(default=False, description="Also replace what runs have saved meanwhile.")


class NoteEditResult(Answer):
    path: str
    outcome: Outcome
    revision: int
    version: int
    reason: str = Field(description="Why it was not done.")


class NoteEditResults(Answer):
    items: list[NoteEditResult]


class NoteFetchRequest(Request):
    hashes: list[Annotated[str, Field(pattern="^[0-9a-f]{64}$")]] = Field(max_length=MAX_BATCH)


class CopyReportRequest(Request):
    person: str = Field(pattern=r"^[^/\x00-\x1f]{1,200}$")
    worker: str = Field(pattern=r"^[^/\x00-\x1f]{1,200}$")
    only_here: int = Field(ge=0, le=2**53, description="Number of files that are no notes.")
    has_private: bool = Field(False, description="It has a `.git` or ignored files.")


class ServerAddresses(Answer):
    items: list[str] = Field(description="URLs of the API. Empty on a node without a cluster.")
