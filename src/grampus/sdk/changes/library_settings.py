"""Finds calls that configure a library for the whole process, and the code that depends on them."""

from __future__ import annotations

import re

from grampus.sdk.changes.footprint import Footprint

_MLFLOW_LOGS = r"mlflow\.((\w+\.)?log_\w+|set_tags?)"
#: Patterns for the calls that change a setting, and for the calls that use it.
_SETTINGS = {
    r"mlflow\.set_tracking_uri": r"mlflow\.(?!set_|.*(MlflowClient|save_model|infer_signature)).+",
    r"mlflow\.set_registry_uri": r"mlflow\.(register_model|\w+\.load_model)",
    r"mlflow\.set_experiment": rf"mlflow\.start_run|{_MLFLOW_LOGS}",
    r"mlflow\.(\w+\.)?autolog": r"mlflow\.start_run",
    r"mlflow\.start_run": _MLFLOW_LOGS,
    r"wandb\.init": r"wandb\.(log\w*|save|watch)",
    r"torch\.set_default_\w+": r"torch\..+",
    r"matplotlib\.(pyplot\.)?(style\.use|rc|rcParams\.update)|seaborn\.set(_\w+)?": (
        r"(matplotlib\.pyplot|seaborn)\..+"
    ),
    r"locale\.setlocale": r"locale\..+",
}


def settings_of(footprint: Footprint) -> dict[str, str]:
    """Returns the calls that change a setting, each with the pattern for its uses."""
    names = dict.fromkeys(call.name for call in footprint.library_calls)
    return {
        name: uses for name in names for sets, uses in _SETTINGS.items() if re.fullmatch(sets, name)
    }


def uses_setting(footprint: Footprint, uses: str) -> bool:
    names = {call.name for call in footprint.library_calls}
    return any(re.fullmatch(uses, name) for name in names)


def lacks_setting(footprint: Footprint, imported: Footprint, uses: str) -> bool:
    """Returns True if a task uses a setting that neither it nor an import sets."""
    return (
        uses_setting(footprint, uses)
        and uses not in settings_of(footprint).values()
        and uses not in settings_of(imported).values()
    )
