"""Reads pins from uv's output or from an environment, and writes them as an installer's input."""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from urllib.parse import urlsplit

from grampus.domain.definition.canonical_forms import canonical_name
from grampus.domain.definition.pins import Pin, Pins
from grampus.domain.definition.python_lines import PYTHON

_REQUIREMENT = re.compile(
    r"(?P<name>\w[\w.-]*)(?P<extras>\[[^\]]*\])?(?:===?(?P<version>[^\s;]+)| @ (?P<url>\S+))"
)
_HASH = re.compile(r"--hash=sha256:([0-9a-f]{64})")


def compiled_pins(lines: Iterable[str]) -> Iterator[Pin]:
    """Reads the output of `uv pip compile`. Local packages are left out: the bundle fixes them."""
    for line in lines:
        if (found := _REQUIREMENT.match(line)) is None:
            continue
        name, url = canonical_name(found["name"]), found["url"] or ""
        hashes = tuple(sorted(map(bytes.fromhex, _HASH.findall(line))))
        if url.startswith("git+"):
            yield Pin(name, commit=urlsplit(url).path.rpartition("@")[2])
        elif not url or url.startswith(("http://", "https://")):
            yield Pin(name, found["version"] or "", hashes)


def installed_pins(environment: Path) -> Iterator[Pin]:
    """Reads what an environment contains. Raises OSError and ValueError."""
    from importlib.metadata import PathDistribution  # Its import would slow every worker's start.

    yield from python_pins(environment)
    for folder in environment.glob("lib/python*/site-packages/*.dist-info"):
        package = PathDistribution(folder)
        origin = json.loads(package.read_text("direct_url.json") or "{}")
        if "vcs_info" in origin:
            yield Pin(canonical_name(package.name), commit=origin["vcs_info"]["commit_id"])
        elif not origin.get("url", "").startswith("file:"):
            yield Pin(canonical_name(package.name), package.version)


def python_pins(environment: Path) -> list[Pin]:
    """Returns the minor version of an environment's Python, unless the worker has the same."""
    found = (re.fullmatch(r"python(\d+\.\d+)t?", each.name) for each in environment.glob("lib/*"))
    own = "{}.{}".format(*sys.version_info)
    return [Pin(PYTHON, each[1]) for each in found if each and each[1] != own]


def constraints(pins: Pins, *, checks_hashes: bool) -> list[str]:
    """Returns the constraints for packages from indexes."""
    # `==1` would prefer a build such as `1+cpu`, which has other hashes.
    return [
        f"{pin.name}{'===' if checks_hashes and pin.hashes else '=='}{pin.version}"
        for pin in pins
        if pin.version
    ]


def hashed_requirements(pins: Pins, requires: Sequence[str]) -> list[str]:
    """Returns the lines that make uv check hashes. The user's own hashes take precedence."""
    hashed = (_REQUIREMENT.match(line) for line in requires if " --hash=" in line)
    own = {found["name"] for found in hashed if found}
    return [
        f"{pin.name}=={pin.version}{_hashes(pin)}"
        for pin in pins
        if pin.version and pin.hashes and pin.name not in own
    ]


def pinned_urls(pins: Pins, lines: Iterable[str]) -> dict[str, str]:
    """Returns the `NAME @ URL` among `lines` with their pinned commit or hash, by name. Lines with
    a marker are skipped, because only the installer can tell whether they apply."""
    by_name = {pin.name: pin for pin in pins if not pin.version}
    pinned = {}
    for line in lines:
        found = _REQUIREMENT.match(line)
        if found is None or not found["url"] or found["name"] not in by_name or " ; " in line:
            continue
        pin, url = by_name[found["name"]], found["url"]
        if pin.commit:
            path = urlsplit(url).path
            before, _, after = url.rpartition(path)
            url = f"{before}{path.rsplit('@', 1)[0]}@{pin.commit}{after}"
        elif pin.hashes and "sha256=" not in url:
            url += f"{'&' if '#' in url else '#'}sha256={pin.hashes[0].hex()}"
        pinned[pin.name] = f"{pin.name}{found['extras'] or ''} @ {url}"
    return pinned


def _hashes(pin: Pin) -> str:
    return "".join(f" --hash=sha256:{each.hex()}" for each in pin.hashes)
