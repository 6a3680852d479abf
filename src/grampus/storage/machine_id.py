"""Reads the ids of this machine and of its present boot. Another boot id means that the machine was
restarted."""

from __future__ import annotations


def machine_id() -> str:
    """Returns an id that stays the same as long as the operating system is installed, or ""."""
    return _first("/etc/machine-id", "/var/lib/dbus/machine-id")


def boot_id() -> str:
    """Returns an id that changes with every boot."""
    return _first("/proc/sys/kernel/random/boot_id")


def _first(*paths: str) -> str:
    """Returns the text of the first file that has any, or ""."""
    for path in paths:
        try:
            with open(path) as file:  # Each shim would pay for the import of pathlib.
                text = file.read().strip()
        except OSError:
            continue
        if text:
            return text
    return ""
