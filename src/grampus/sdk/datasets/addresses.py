"""Reads what you call a dataset, a version or partitions: `sales@41/day=2027-01-*`."""

from __future__ import annotations

import re
from typing import NamedTuple

from grampus.domain.datasets.partition_names import normal_selector, why_invalid
from grampus.errors import UsageError
from grampus.sdk.datasets.parts import dataset_path

_VERSION = "[0-9]{1,15}|latest"
_DATASET = re.compile(rf"([^@]+)(?:@({_VERSION}))?")
_SELECTOR_WITH_VERSION = re.compile(rf"(.*)@({_VERSION})")


class Address(NamedTuple):
    name: str
    #: A number, `latest`, or "" if none was given.
    version: str = ""
    #: Normal; "" for the whole dataset.
    selector: str = ""

    @property
    def selectors(self) -> tuple[str, ...]:
        return (self.selector,) if self.selector else ()

    @property
    def version_path(self) -> str:
        return f"{dataset_path(self.name)}/versions/{self.version or 'latest'}"

    @property
    def query(self) -> dict[str, str | None]:
        return {"partitions": self.selector or None}

    @property
    def whole(self) -> str:
        return f"{self.name}{self.version and '@'}{self.version}"

    def at(self, version: int | str) -> Address:
        return self._replace(version=str(version))

    def __str__(self) -> str:
        selector = self.selector.replace("@", "%40")
        return f"{self.whole}{selector and '/'}{selector}"


def read_address(text: str) -> Address:
    """The version can follow the name or the partition. Raises UsageError."""
    dataset, slash, selector = str(text).partition("/")
    if (found := _DATASET.fullmatch(dataset)) is None:
        raise UsageError(f"{text!r} is neither a dataset, such as shop, nor a version: shop@41")
    name, version = found[1], found[2] or ""
    if not version and (last := _SELECTOR_WITH_VERSION.fullmatch(selector)):
        selector, version = last.groups()
    selector = selector.removesuffix("/")
    # An unset variable in `delete sales/$DAY` must not stand for the whole dataset.
    if slash and (why := why_invalid(selector)):
        raise UsageError(f"{text} {why}. Name a partition like this: {name}/day=2027-01-05")
    return Address(name, version, normal_selector(selector))


def read_unversioned(text: str) -> Address:
    if (address := read_address(text)).version:
        raise UsageError(
            f"this applies to a whole dataset, not to a version: write {address.at('')}"
        )
    return address
