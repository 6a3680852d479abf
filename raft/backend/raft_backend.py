"""The build backend (PEP 517): maturin's, with the Rust that `rust_toolchain` provides."""

from __future__ import annotations

import os
from collections.abc import Callable

import maturin
from rust_toolchain import DOWNLOADER, activate_rust, find_rust


def _requirements(config_settings: object = None) -> list[str]:
    return [] if find_rust() else [DOWNLOADER]


def _with_rust(hook: Callable[..., str]) -> Callable[..., str]:
    def call(*arguments: object, **options: object) -> str:
        activate_rust()
        os.environ["MATURIN_NO_MISSING_BUILD_BACKEND_WARNING"] = "1"
        return hook(*arguments, **options)

    return call


get_requires_for_build_wheel = _requirements
get_requires_for_build_editable = _requirements
get_requires_for_build_sdist = _requirements
build_wheel = _with_rust(maturin.build_wheel)
build_editable = _with_rust(maturin.build_editable)
build_sdist = _with_rust(maturin.build_sdist)
