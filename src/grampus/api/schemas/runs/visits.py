"""Bodies of the routes for commands and ports in running tasks."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from grampus.api.schemas.base import Answer, Request


class TerminalSize(Request):
    rows: int = Field(ge=1, le=65535)
    columns: int = Field(ge=1, le=65535)


class CommandRequest(Request):
    command: list[Annotated[str, Field(pattern=r"^[^\x00]*$")]] = Field(
        [], max_length=4096, description="The program and its arguments. Default: a shell."
    )
    terminal: TerminalSize | None = Field(None, description="Without it, the command gets pipes.")
    term: str = Field("xterm", pattern=r"^[\w.+-]{1,64}$", description="The terminal's `TERM`.")
    key: str = Field(
        "", pattern=r"^([0-9a-f]{64})?$", description="A new random key for its stream, in hex."
    )


class CommandAnswer(Answer):
    id: str


class PortRequest(Request):
    port: int = Field(ge=1, le=65535)


class PortAnswer(Answer):
    service: str = Field(description="The name for `createServiceLink`, at this server.")
