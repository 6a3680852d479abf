"""Adapts a starting node to the volume and the CPU quota of its container."""

from __future__ import annotations

import math

from msgspec.structs import replace

from grampus.cluster.machine_load import Groups
from grampus.config import Config
from grampus.storage.data_folder import restore_privacy


def fit_to_container(config: Config, groups: Groups | None = None) -> Config:
    """Returns the settings with no more default slots than the quota has processors. Call it before
    reading the options of the last start, whose file has to be private again by then."""
    restore_privacy(config.data)
    quota = (groups or Groups()).read().cpus
    if quota is None or config.sources["slots"] != "default":
        return config
    return replace(config, slots=min(config.slots, max(1, math.ceil(quota))))
