"""Renders the Helm chart."""

from __future__ import annotations

import sys
from pathlib import Path

import yaml

from tests.containers.image import CHECKOUT, run

CHART = CHECKOUT / "deploy" / "chart"
#: Where `make test-peers` installs Helm and Kubernetes.
PROGRAMS = Path(sys.prefix) / "kubernetes" / "bin"
VALUES = "image=grampus,snapshots.schedule=@daily,snapshots.claim=backup,snapshots.apiSecret=api"


def render(*options: str) -> dict[tuple[str, str], dict]:
    """Returns the objects by kind and name."""
    text = run(
        PROGRAMS / "helm", "template", "grampus", CHART, "-n=team", "--set", VALUES, *options
    )
    return {(o["kind"], o["metadata"]["name"]): o for o in yaml.safe_load_all(text) if o}
