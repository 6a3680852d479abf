"""The exact packages to which a list of requirements was resolved.

The patterns leave no room for a URL, a credential or an option of an installer.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping
from typing import Annotated

import msgspec
from msgspec import Meta, Struct
from msgspec.structs import replace

#: Together, these keep a resolution within one command of the ledger.
MAX_PINS, MAX_HASHES = 1_500, 5_500

Sha256 = Annotated[bytes, Meta(min_length=32, max_length=32)]


class Pin(Struct, frozen=True, array_like=True):
    name: Annotated[str, Meta(pattern=r"\A[a-z0-9][a-z0-9-]{0,199}\Z")]
    #: Empty for a package from a URL or a repository, which its hash or commit identifies.
    version: Annotated[str, Meta(pattern=r"\A[A-Za-z0-9.+!_-]{0,100}\Z")] = ""
    #: Those of all files of this version. Empty if the package was found already installed.
    hashes: tuple[Sha256, ...] = ()
    commit: Annotated[str, Meta(pattern=r"\A[0-9a-f]{0,64}\Z")] = ""


Pins = Annotated[tuple[Pin, ...], Meta(max_length=MAX_PINS)]


def canonical_pins(found: Iterable[Pin]) -> Pins:
    """Sorts and checks pins. Raises ValueError.

    Grampus is left out, because it has to follow the worker's upgrades. Beyond `MAX_HASHES`, the
    packages with the most files are pinned only by their version."""
    pins = {pin.name: pin for pin in found if pin.name != "grampus"}
    while sum(len(pin.hashes) for pin in pins.values()) > MAX_HASHES:
        largest = max(pins.values(), key=lambda pin: len(pin.hashes))
        pins[largest.name] = replace(largest, hashes=())
    return decode_pins(msgspec.msgpack.encode([pins[name] for name in sorted(pins)]))


def decode_pins(data: bytes) -> Pins:
    pins: Pins = msgspec.msgpack.decode(data, type=Pins)
    return pins


def digest_of(pins: Pins) -> str:
    return hashlib.sha256(msgspec.msgpack.encode(pins)).hexdigest()[:32]


def public_versions(pins: Pins) -> dict[str, str]:
    """Leaves out what names a build, such as `+cpu`, and packages without a version."""
    return {pin.name: pin.version.partition("+")[0] for pin in pins if pin.version}


def agrees_with(pins: Pins, preferred: Mapping[str, str]) -> bool:
    return all(preferred.get(name, own) == own for name, own in public_versions(pins).items())
