"""Gives a task the packages that the cluster has pinned, and proposes pins if there are none.

A worker proposes only what it has installed, so a release that can't be built is never pinned. If
another worker was first, it installs that one's pins before any task starts. Other groups and
platforms have their own pins, which keep the first ones' versions wherever those can be installed.
"""

from __future__ import annotations

import asyncio
import sys
import sysconfig
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import cache, partial
from pathlib import Path
from weakref import WeakValueDictionary

from msgspec.structs import replace

from grampus.domain.definition.pins import Pin, Pins, agrees_with, digest_of
from grampus.domain.definition.requirements import environment_key
from grampus.errors import GrampusError, InvalidInput, NotFound, ProtocolError, ServerUnreachable
from grampus.protocol import PackagesPinned, PinPackages, PinScope
from grampus.worker.staging.blob_transfer import RESPONSE_TIMEOUT_S, SendRequest, retry_delays
from grampus.worker.staging.environments.environment_build import EnvironmentFailed, checked_pins
from grampus.worker.staging.environments.environments import Environments, Waiter
from grampus.worker.staging.environments.installed_packages import InstalledPackages
from grampus.worker.staging.environments.project_build import is_locked

#: How long a worker keeps trying to reach a leader about pins.
ASK_TIMEOUT_S = 600.0
#: How many resolutions a worker remembers. For others, it asks the servers again.
MAX_REMEMBERED = 200
#: In place of the variant of an environment: the worker's own Python has the packages.
OWN_PYTHON = "own"


@cache
def this_platform() -> str:
    """Returns a name such as `cpython-311-x86_64-linux-gnu`. Updates of the system keep it."""
    return sysconfig.get_config_var("SOABI") or f"{sys.implementation.cache_tag}-{sys.platform}"


class Pinning:
    """Chooses the variant of an environment for a task. Use it from one event loop."""

    def __init__(
        self, environments: Environments, installed: InstalledPackages, request: SendRequest
    ) -> None:
        self._environments = environments
        self._installed = installed
        self._request = request
        self._turns: WeakValueDictionary[tuple[object, ...], asyncio.Lock] = WeakValueDictionary()
        #: The versions in each resolution, and the variant that has them, by list and digest.
        self._known: dict[tuple[str, str], tuple[dict[str, str], str]] = {}

    def find(self, requires: Sequence[str], scope: PinScope | None) -> str | None:
        """Returns the variant that a task can use right now, or None."""
        if scope is None:
            if requires in self._installed:
                return OWN_PYTHON
            return "" if self._environments.has(requires) else None
        key = environment_key(requires)
        digest = scope.digests.get(f"{key}/{this_platform()}")
        if digest is None or (key, digest) not in self._known:
            return None
        versions, variant = self._known[key, digest]
        if variant == OWN_PYTHON:
            return variant if self._installed.versions(requires) == versions else None
        return variant if self._environments.has(requires, variant) else None

    async def provide(
        self,
        requires: Sequence[str],
        scope: PinScope,
        model: str,
        source: Path | None,
        waiter: Waiter,
    ) -> PinScope:
        """Installs the pinned packages, and returns a scope for which `find` finds them.

        `source` and `waiter` are those of `Environments.make`. Raises EnvironmentFailed, OSError,
        and GrampusError if the servers don't answer."""
        key = environment_key(requires)
        question = PinPackages(scope.run, scope.index, key, this_platform(), model)
        if locked := is_locked(source, requires):
            # All workflows of the project share this environment. Its pins are only for showing.
            await self._environments.make(requires, source, waiter)
        async with self._turns.setdefault((scope.workflow, scope.generation, key), asyncio.Lock()):
            answer = await self._ask(question)
            for _ in range(2):  # Another group may pin its versions during the first try.
                if answer.pins is None:
                    preferred = answer.preferred
                    proposed = await self._resolve(requires, scope, source, waiter, preferred)
                    question = replace(question, pins=proposed, may_yield=not preferred)
                    answer = await self._ask(question)
            if (pins := answer.pins) is None:
                raise ProtocolError("the servers have not recorded the versions of its packages")
            try:
                variant = "" if locked else await self._install(requires, pins, source, waiter)
            except EnvironmentFailed as error:
                raise EnvironmentFailed(f"{error}. {_advice(scope)}", error.log) from None
        digest = digest_of(pins)
        self._known.pop((key, digest), None)
        self._known[key, digest] = versions_of(pins), variant
        if len(self._known) > MAX_REMEMBERED:
            del self._known[next(iter(self._known))]
        return replace(scope, digests={f"{key}/{this_platform()}": digest})

    async def _resolve(
        self,
        requires: Sequence[str],
        scope: PinScope,
        source: Path | None,
        waiter: Waiter,
        preferred: Mapping[str, str],
    ) -> Pins:
        present = await self._find_present(requires, scope, source)
        if present is not None and (agrees_with(present, preferred) or is_locked(source, requires)):
            return present
        resolve = partial(self._environments.resolve, requires, source, waiter)
        is_refresh = scope.generation > 0
        if preferred:
            wanted = tuple(Pin(name, version) for name, version in sorted(preferred.items()))
            with suppress(EnvironmentFailed):  # Then this platform has to differ.
                return await resolve(f"like{digest_of(wanted)}", is_refresh, wanted)
        if present is not None:
            return present
        return await resolve(f"generation{scope.generation}", is_refresh)

    async def _find_present(
        self, requires: Sequence[str], scope: PinScope, source: Path | None
    ) -> Pins | None:
        # A workflow that was deployed before the cluster could pin keeps what it has run with.
        may_keep = not scope.generation or is_locked(source, requires)
        if may_keep and (pins := await self._environments.read_pins(requires)) is not None:
            return pins
        await self._installed.check(requires)
        if (versions := self._installed.versions(requires)) is not None:
            return checked_pins(Pin(name, version) for name, version in versions.items())
        return None

    async def _install(
        self, requires: Sequence[str], pins: Pins, source: Path | None, waiter: Waiter
    ) -> str:
        await self._installed.check(requires)
        if self._installed.versions(requires) == versions_of(pins):
            return OWN_PYTHON
        if await self._environments.read_pins(requires) == pins:
            return ""
        await self._environments.make(requires, source, waiter, pins)
        return digest_of(pins)

    async def _ask(self, question: PinPackages) -> PackagesPinned:
        """Repeats the request through elections and outages, which is safe: the first pins win."""
        delays, reason = retry_delays(), "no server has answered"
        try:
            async with asyncio.timeout(ASK_TIMEOUT_S):
                while True:
                    try:
                        answer = await self._request(question, RESPONSE_TIMEOUT_S)
                        break
                    except (NotFound, InvalidInput):
                        raise
                    except GrampusError as error:
                        reason = str(error)
                    await asyncio.sleep(next(delays))
        except TimeoutError:
            raise ServerUnreachable(f"the versions of its packages are unknown: {reason}") from None
        if not isinstance(answer, PackagesPinned):
            raise ProtocolError(f"PinPackages got the unexpected response {type(answer).__name__}")
        return answer


def versions_of(pins: Pins) -> dict[str, str]:
    """Returns the pins in the form of `InstalledPackages.versions`."""
    return {pin.name: pin.version.partition("+")[0] for pin in pins}


def _advice(scope: PinScope) -> str:
    return (
        "Their versions are pinned. If one is gone for good, exclude it in `requires`, or resolve"
        f" them again for new runs: grampus packages refresh {scope.workflow}"
    )
