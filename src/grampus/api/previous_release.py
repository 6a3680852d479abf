"""What only the clients of 0.8 need from the API."""

from __future__ import annotations

from pydantic import computed_field

from grampus.api.schemas.base import Answer


class GuardedSource(Answer):
    """Without this field, such a client doesn't say which project a file belongs to."""

    @computed_field(description="Always true.")  # type: ignore[prop-decorator]
    @property
    def is_guarded(self) -> bool:
        return True
