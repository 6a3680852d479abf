"""Finds what is wrong with a stored version of a model, from its manifest alone."""

from __future__ import annotations

from grampus.domain.column_types import describe_guess
from grampus.domain.huggingface import describe_lost_adapter
from grampus.domain.model import Manifest


def find_warning(manifest: Manifest) -> str:
    """Returns the problem and its fix, as the end of a sentence about the version, or ""."""
    return describe_lost_adapter(manifest) or describe_guess(manifest)
