"""The git checkout that a deployment or a trial names."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from grampus.api.schemas.base import Request
from grampus.domain.definition.origin import TEXT_LIMIT

Text = Annotated[str, Field(max_length=TEXT_LIMIT)]


class CheckoutRequest(Request):
    """The state of the git checkout from which the definitions were read."""

    commit: str = Field("", pattern="^([0-9a-f]{7,64})?$")
    branch: Text = ""
    author: Text = ""
    message: Text = ""
    committed_at: int | None = Field(None, ge=0, le=10**14, description="In Unix milliseconds.")
    dirty: bool = False
