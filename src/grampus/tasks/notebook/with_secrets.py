"""Runs a notebook with the secrets and connections that its task names."""

from __future__ import annotations

from collections.abc import Callable

from grampus.domain.secrets.secret_names import cell_items
from grampus.domain.spark import SPARK_SECRET
from grampus.domain.training.engines import ENGINE_SECRET
from grampus.domain.workflow import Task
from grampus.tasks.failure import TaskFailure
from grampus.tasks.masking.cell_outputs import cell_masks, mask_notebook
from grampus.tasks.masking.cell_secrets import offered
from grampus.tasks.masking.credentials import mask_credentials
from grampus.tasks.secret_values import SecretValues
from grampus.tasks.values.encoding import ExecutedNotebook


def cell_values(task: Task, held: SecretValues) -> dict[str, str]:
    items = {*cell_items(task), ENGINE_SECRET, SPARK_SECRET}  # These two are only to be masked.
    return {
        name: value for name, value in held.values.items() if ".".join(name.split(".")[:2]) in items
    }


def with_secrets(
    task: Task, held: SecretValues, run: Callable[[], ExecutedNotebook]
) -> ExecutedNotebook:
    """Calls `run` while cells can read the values, and masks these in the executed notebook. The
    result of the task is never changed: the worker refuses one that contains a secret."""
    values = cell_values(task, held)
    masks = cell_masks(values)

    def masked(notebook: bytes) -> bytes:
        return mask_credentials(notebook if masks is None else mask_notebook(notebook, masks))

    with offered(values):
        try:
            return ExecutedNotebook(masked(run().content))
        except TaskFailure as error:
            if error.notebook is not None:
                error.notebook = masked(error.notebook)
            raise
