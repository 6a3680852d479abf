"""Prints what may go wrong with a model service that was just applied."""

from __future__ import annotations

from importlib.util import find_spec
from typing import TYPE_CHECKING

from grampus.cli.output import note

if TYPE_CHECKING:
    from grampus.domain.workflow import Workflow
    from grampus.sdk.client import Client


def note_model(client: Client, workflow: Workflow) -> None:
    """Prints the model's own warning, and a note if workers may lack the packages of replicas."""
    from msgspec import convert

    from grampus.domain.model import Manifest, ModelFormat, ModelReference
    from grampus.domain.model_warning import find_warning
    from grampus.domain.workflow import Serve
    from grampus.tasks.installer.extras import install_extra

    action = workflow.tasks[0].action
    if workflow.service is None or not isinstance(action, Serve):
        return
    number = None if action.alias else action.version
    found = client.models.show(str(ModelReference(action.model, action.alias, number)))
    manifest = convert(found.manifest, Manifest)
    if warning := find_warning(manifest):
        note(f"warning: {found} {warning}")
    package = "onnxruntime" if manifest.format is ModelFormat.ONNX else "numpy"
    # Requirements of the model usually bring numpy. Workers of a replica that answers have it.
    if manifest.requires or find_spec(package) or client.service(workflow.name).info().ready:
        return
    note(
        f"note: replicas need the Python package {package!r}, which this Python does not have. On"
        " other workers, `grampus doctor` prints the command that installs the serving extra. On"
        f" this machine, run: {install_extra('serving')}"
    )
