"""Decides whether a worker that starts has replaced an earlier one, or may run beside it.

A clone of a disk has the same machine ID and folder ID as its original. So a worker also tells its
*site*, which is not stored on the disk: its hardware, and the device that has its folder.
"""

from __future__ import annotations


def make_site(hardware: str, device: str) -> str:
    return f"{hardware}@{device}"


def is_upgraded(old: str, new: str) -> bool:
    """Returns True if a worker tells a site for the first time."""
    return "@" not in old and "@" in new


def is_same_hardware(site: str, other: str) -> bool:
    """Returns False if that isn't known. Workers of earlier releases tell only a machine ID."""
    hardware = site.rpartition("@")[0]
    return hardware != "" and hardware == other.rpartition("@")[0]


def is_other_device(site: str, other: str) -> bool:
    """Returns False if that isn't known. Numbers of devices are valid only within one boot."""
    return "@" in site and "@" in other and site.rpartition("@")[2] != other.rpartition("@")[2]
