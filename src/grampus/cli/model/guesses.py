"""Warns of model versions whose columns Grampus may have to guess, or that lack their adapter.

Only the manifest is read, because opening a pickle runs code. Replicas and `score` tasks know more,
and write their own warnings into their logs.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from typing import TYPE_CHECKING

from grampus.cli.output import escape, note
from grampus.errors import NotFound

if TYPE_CHECKING:
    from grampus.sdk.answers import ModelInfo, ModelVersion
    from grampus.sdk.client import Client

#: Maximum number of versions whose manifests a list of models reads.
MAX_EXAMINED = 100


def warn_of_guesses(version: ModelVersion) -> None:
    """Prints the warning of a version that was fetched with its manifest, if there is one."""
    import msgspec

    from grampus.domain.model import Manifest
    from grampus.domain.model_warning import find_warning

    if version.manifest and (text := find_warning(msgspec.convert(version.manifest, Manifest))):
        note(f"warning: {escape(str(version))} {text}")


def warn_of_models(client: Client, models: Iterable[ModelInfo]) -> None:
    """Prints the warnings for the newest versions, and for those that aliases and services use."""
    versions = [
        f"{model.name}@{number}"
        for model in models
        for number in sorted(
            {model.newest.version}
            | {each.version for each in model.aliases}
            | {each.version for each in model.services}
        )
    ]
    for each in versions[:MAX_EXAMINED]:
        with suppress(NotFound):  # Somebody has just deleted it.
            warn_of_guesses(client.models.show(each))
