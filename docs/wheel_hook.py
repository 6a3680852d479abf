"""Adds the manual to the wheel, as `grampus/manual`. It keeps its layout, so its links work."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

_LINK = re.compile(r"\]\(([\w./-]+)[#)]")


class ManualHook(BuildHookInterface):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        if version == "editable":  # It uses the pages of its checkout.
            return
        root = Path(self.root).resolve()
        pages = list((root / "docs").rglob("*.md"))
        linked = [
            (page.parent / link).resolve()
            for page in pages
            for link in _LINK.findall(page.read_text(encoding="utf-8"))
        ]
        for path in filter(Path.is_file, sorted({*pages, *linked})):
            name = path.relative_to(root).as_posix()
            build_data["force_include"][str(path)] = f"grampus/manual/{name}"
