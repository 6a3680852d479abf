"""Finds the manual: in the installed package (see `docs/wheel_hook.py`), or in the checkout."""

from __future__ import annotations

from pathlib import Path


def manual_folder() -> Path:
    package = Path(__file__).absolute().parents[1]
    installed = package / "manual/docs"
    return installed if installed.is_dir() else package.parents[1] / "docs"
