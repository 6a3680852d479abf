"""Reads units and commands out of the manual, so that the guests run what a reader would copy."""

from __future__ import annotations

import re
from pathlib import Path

CHECKOUT = Path(__file__).parents[2]


def block(page: str, heading: str, language: str) -> str:
    """Returns the first code block in `language` under a heading of a page in docs/operations."""
    text = (CHECKOUT / "docs/operations" / page).read_text()
    _, found, rest = text.partition(f"\n## {heading}\n")
    assert found, f"{page} has no heading {heading!r}"
    code = re.search(rf"```{language}\n(.*?)```", rest.partition("\n## ")[0], re.DOTALL)
    assert code, f"{page} has no {language} block under {heading!r}"
    return code[1]


INSTALL = block("systemd.md", "Install", "sh").strip()
SET_UP_NODE = block("systemd.md", "Run a single node", "sh").strip()
#: One command for each of three servers and two workers.
SET_UP_CLUSTER = block("systemd.md", "Run a cluster", "sh").splitlines()
UNDO_WORKER = block("systemd.md", "Change or remove a service", "sh").strip()
ALLOW_SCOPES = block("systemd.md", "Limits for tasks", "sh")
SPOT_UNIT = block("autoscaling.md", "Spot machines", "ini")
START_COMPOSE = block("kubernetes.md", "Compose", "sh")
