"""Makes the page of JupyterLab, with scripts of Grampus before those of JupyterLab."""

from __future__ import annotations

import shutil
from pathlib import Path

_SCRIPTS = (
    "page.js",
    "kernels/connection.js",
    "start_wait.js",
    "merging/merge.js",
    "merging/conflicts.js",
    "merging/notebook_sync.js",
    "outputs/follow.js",
    "contents/moves.js",
    "note_changes.js",
    "ports/links.js",
    "menus/console.js",
    "menus/interpreter_dialog.js",
    "terminals/terminal.js",
    "status/status_bar.js",
)


def write_template(static: Path, folder: Path) -> None:
    """Writes the template of the page into `folder`. `static` has the files of JupyterLab."""
    template = (static / "index.html").read_text()
    text = "\n".join((Path(__file__).parent / name).read_text() for name in _SCRIPTS)
    script = f"<script>{{% raw %}}{text}{{% endraw %}}</script>"
    before, mark, after = template.partition("<script")
    (folder / "index.html").write_text(before + script + mark + after)
    for other in static.glob("*.html"):
        if other.name != "index.html":
            shutil.copy(other, folder)
