"""What only the clients of 0.8 need from the API."""

from __future__ import annotations

from pydantic import BaseModel, ConfigDict, computed_field
from starlette.types import Scope

from grampus.api.headers import header_of


class GuardedSource(BaseModel):
    """Without this field, such a client doesn't say which project a file belongs to."""

    model_config = ConfigDict(defer_build=True)

    @computed_field(description="Always true.")  # type: ignore[prop-decorator]
    @property
    def is_guarded(self) -> bool:
        return True


def keeps_manifest(scope: Scope) -> bool:
    """Returns True if a new model version is to be stored without a change to `lenient`. Such a
    client has a header for the opposite of that option, and sends none to repeat a manifest."""
    if asked := header_of(scope, b"grampus-strict"):
        return asked == "false"
    return header_of(scope, b"user-agent") == "grampus/15"
