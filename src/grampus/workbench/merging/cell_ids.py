"""Gives cells the IDs that notebooks before format 4.5 lack, the same ones for every reader."""

from __future__ import annotations

import hashlib
from collections import Counter
from typing import Any


def add_cell_ids(notebook: dict[str, Any]) -> None:
    """Changes a notebook of format 4 in place. A repeated ID is replaced too."""
    taken, counts = set[str](), Counter[str]()
    for cell in notebook["cells"]:
        while not isinstance(cell.get("id"), str) or cell["id"] in taken:
            source = "".join(cell.get("source", ""))
            counts[source] += 1
            text = f"{counts[source]} {source}".encode(errors="replace")
            cell["id"] = hashlib.sha256(text).hexdigest()[:12]
        taken.add(cell["id"])
    notebook["nbformat_minor"] = max(5, notebook.get("nbformat_minor", 0))
