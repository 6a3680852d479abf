"""What importing a capture will write and store."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path

from grampus.importers.airflow_exports import Exports


@dataclass
class Plan(Exports):
    #: The content of each file, by its path in the project. Scripts become executable.
    files: dict[str, bytes] = field(default_factory=dict)
    #: What it would change in the project, and may only with --force.
    conflicts: list[str] = field(default_factory=list)

    def write_files(self, root: Path) -> None:
        for name, data in self.files.items():
            path = root / name
            path.parent.mkdir(parents=True, exist_ok=True)
            aside = path.with_name(f".{path.name}.new")
            aside.write_bytes(data)
            if data.startswith(b"#!"):
                aside.chmod(0o755)
            aside.replace(path)
