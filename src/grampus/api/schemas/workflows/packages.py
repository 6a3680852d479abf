"""Bodies of the routes for pinned packages."""

from __future__ import annotations

from pydantic import Field

from grampus.api.schemas.base import Answer, Time


class PinnedPackage(Answer):
    name: str = Field(examples=["duckdb"])
    version: str = Field(description="Empty for a package from a URL or a git repository.")
    hashes: list[str] = Field(description="SHA-256 of each file that workers accept, if known.")
    commit: str = Field(description="The commit of a package from a git repository, or empty.")


class PackageResolution(Answer):
    """What all workers of one platform and Python version install."""

    platform: str = Field(examples=["cpython-312-x86_64-linux-gnu"])
    model: str = Field(description="The model version that first needed these packages, or empty.")
    worker: str = Field(description="The worker that resolved them.")
    resolved: Time
    packages: list[PinnedPackage]


class PackageList(Answer):
    """Tasks that have the same `requires`."""

    tasks: list[str]
    resolutions: list[PackageResolution] = Field(description="The newest first: at most 50.")


class PackagesAnswer(Answer):
    workflow: str
    version: int
    lists: list[PackageList]


class PackageRefreshAnswer(Answer):
    workflow: str
    restarted: bool = Field(description="True for a service whose replicas are being replaced.")
