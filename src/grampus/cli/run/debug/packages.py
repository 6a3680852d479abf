"""Installs the packages of a downloaded task with the code that workers use, which needs Linux."""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Sequence
from pathlib import Path

from grampus.cli.output import note
from grampus.cli.run.debug.download import CODE
from grampus.clock import SystemClock
from grampus.domain.definition.pins import Pins, digest_of
from grampus.errors import Refused
from grampus.worker.staging.environments.environment_build import EnvironmentFailed
from grampus.worker.staging.environments.environments import Environments
from grampus.worker.staging.environments.installed_packages import InstalledPackages
from grampus.worker.staging.environments.pinning import versions_of


def install(requires: Sequence[str], folder: Path, pins: Pins | None) -> str:
    """Returns an interpreter that has the packages. Raises Refused."""
    try:
        return asyncio.run(_install(requires, folder, pins))
    except EnvironmentFailed as error:
        raise Refused(f"{error}\n{error.log}\nTo use your own packages, add --no-install") from None


async def _install(requires: Sequence[str], folder: Path, pins: Pins | None) -> str:
    own = InstalledPackages()
    if await own.check(requires) and (pins is None or own.versions(requires) == versions_of(pins)):
        return sys.executable
    note("installing the task's packages")
    environments = Environments(folder / "environment", os.environ, SystemClock())
    await environments.make(requires, folder / CODE, pins=pins)
    made = environments.acquire(requires, variant="" if pins is None else digest_of(pins))
    assert made is not None
    return made.python
