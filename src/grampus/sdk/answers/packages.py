"""Defines the answers about pinned packages."""

from __future__ import annotations

from datetime import datetime

from msgspec import Struct


class PinnedPackage(Struct, frozen=True, kw_only=True):
    """A package. One from a URL has only `hashes` (SHA-256), and one from git only a `commit`."""

    name: str
    version: str = ""
    hashes: list[str] = []
    commit: str = ""


class PackageResolution(Struct, frozen=True, kw_only=True):
    """What all workers of one platform and Python version install.

    `worker` resolved the packages. `model` is the model version that first needed them, if any.
    """

    platform: str
    model: str = ""
    worker: str
    resolved: datetime
    packages: list[PinnedPackage] = []


class PackageList(Struct, frozen=True, kw_only=True):
    """Tasks that have the same `requires`. It has no `resolutions` until one of them runs."""

    tasks: list[str]
    resolutions: list[PackageResolution] = []


class PackagesInfo(Struct, frozen=True, kw_only=True):
    """The pinned packages of a workflow, service, job or run."""

    workflow: str
    version: int
    lists: list[PackageList] = []


class PackageRefresh(Struct, frozen=True, kw_only=True):
    """The result of a refresh. `restarted` is true for a service that replaces its replicas."""

    workflow: str
    restarted: bool = False
