"""The messages with which workers agree on the versions of a task's packages."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta, Struct

from grampus.domain.definition.pins import Pins

_Label = Annotated[str, Meta(pattern=r"\A[\w./@-]{0,200}\Z")]


class PinScope(Struct, frozen=True, array_like=True):
    """Tells a worker whose pins apply to a task."""

    run: str
    index: int
    workflow: str
    #: 0 until the workflow's packages are refreshed.
    generation: int
    #: Digests of the newest resolutions, by `REQUIREMENTS/PLATFORM` as in `PinPackages`. A worker
    #: that has the environment for its digest needs no request.
    digests: dict[str, str]


class PinPackages(Struct, frozen=True, array_like=True, tag="pin-packages"):
    """Asks for the pins of a task. If it has none yet, `pins` are committed first."""

    run: str
    index: Annotated[int, Meta(ge=0)]
    #: The `environment_key` of all that the task and its model require.
    requirements: _Label
    platform: _Label
    #: `NAME/VERSION`, or "".
    model: _Label = ""
    pins: Pins | None = None
    #: True if `pins` were resolved without `PackagesPinned.preferred`, and may be sent back.
    may_yield: bool = False


class PackagesPinned(Struct, frozen=True, array_like=True, tag="packages-pinned"):
    #: None if no worker of this platform has resolved the requirements yet.
    pins: Pins | None
    #: Without `pins`: the versions that another group or platform has pinned, by name.
    preferred: dict[str, str] = {}
