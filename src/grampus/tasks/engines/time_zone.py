"""Gives a helper member 0's time zone. Executors convert timestamps to their own zone, so a helper
in another one would return other rows."""

from __future__ import annotations

import os
from pathlib import Path

from msgspec import Struct

_LOCAL_TIME, _ZONES = Path("/etc/localtime"), Path("/usr/share/zoneinfo")
#: Real zones have less than 4 KiB, and the rules have to fit into one message.
_MAX_RULES_BYTES = 8192


class TimeZone(Struct, frozen=True):
    #: A value for TZ; "" if /etc/localtime is a copy instead of a link.
    name: str
    #: The zone's file, if there is one.
    rules: bytes


def find_time_zone() -> TimeZone:
    if "TZ" in os.environ:
        name = os.environ["TZ"].removeprefix(":") or "UTC"
        return TimeZone(name, _read_rules(_ZONES / name))
    if not _LOCAL_TIME.exists():
        return TimeZone("UTC", _read_rules(_ZONES / "UTC"))
    return TimeZone(str(_LOCAL_TIME.resolve()).partition("/zoneinfo/")[2], _read_rules(_LOCAL_TIME))


def use_time_zone(zone: TimeZone, scratch: str) -> None:
    """Sets TZ for the programs that this process starts. Java only understands a name."""
    if zone == find_time_zone():
        return
    is_known = zone.name and not os.path.isabs(zone.name) and (_ZONES / zone.name).is_file()
    if zone.rules and not is_known:
        (file := Path(scratch, "localtime")).write_bytes(zone.rules)
        os.environ["TZ"] = f":{file}"
    else:
        os.environ["TZ"] = zone.name


def _read_rules(file: Path) -> bytes:
    try:
        return file.read_bytes() if file.stat().st_size <= _MAX_RULES_BYTES else b""
    except OSError:
        return b""
