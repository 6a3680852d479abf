"""Makes `--code` apply to the packages that a task installs from its own project."""

from __future__ import annotations

import shutil
from pathlib import Path

from grampus.domain.definition.project_lines import PROJECT_FILES
from grampus.sdk.checkout.file_rule import FileRule
from grampus.tasks.cache.hints import INSTALLED_PROJECT


def update_sources(downloaded: Path, working_copy: Path) -> None:
    """Prepares the run's code for installation. The dependencies stay as they were in the run."""
    for name in FileRule(working_copy).select().sizes:
        target = downloaded / name
        if (working_copy / name).is_relative_to(downloaded):
            continue  # `--to` names a folder inside the working copy.
        if target.name not in PROJECT_FILES and (target.is_file() or name.endswith(".py")):
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(working_copy / name, target)


def redirect_editables(environment: Path, working_copy: Path) -> None:
    """Points editable packages at the working copy, so that breakpoints and later edits apply."""
    installed = f"{environment}{INSTALLED_PROJECT}"
    for pattern in ("*.pth", "_*editable*.py"):
        for file in list(environment.glob(f"lib/*/site-packages/{pattern}")):
            if installed in (text := file.read_text()):
                file.unlink()  # It may be a hard link into the installer's cache.
                file.write_text(text.replace(installed, str(working_copy)))
