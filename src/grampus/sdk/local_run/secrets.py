"""Provides secrets and connections to workflows that run in this process. The user passes their
values."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from grampus.domain.secrets.connection import Connection, complete_fields, kind_of_url, pick_field
from grampus.domain.secrets.secret_names import secret_names
from grampus.domain.workflow import Task, Workflow
from grampus.errors import UsageError
from grampus.tasks.secret_values import SecretValues

#: Folder whose files are in memory. If it is missing, secrets become temporary files on disk.
_MEMORY = "/dev/shm"
#: A connection is its URL, or its fields `url` and `header`.
Connections = Mapping[str, str | Mapping[str, str]]


class LocalSecrets:
    """The values that a user has passed."""

    def __init__(
        self, secrets: Mapping[str, str], connections: Mapping[str, Connection], folder: str
    ) -> None:
        """`folder` is for values that become files."""
        self._secrets = secrets
        self._connections = connections
        self._folder = folder

    def of_task(self, task: Task) -> SecretValues:
        """Returns the values that a task uses, and no others, as on a worker."""
        used = secret_names(task)
        values: dict[str, str] = {}
        for name in (*used.names, *used.optional):
            values |= self.read(name, name in used.defaulted)
        files = {}
        for name in used.files:
            files[name] = os.path.join(self._folder, name)
            Path(files[name]).write_bytes(values[name].encode("utf-8", "surrogatepass"))
        return SecretValues(values, files)

    def read(self, name: str, has_default: bool) -> dict[str, str]:
        """Returns the values for a name in a template; none if it is missing."""
        root, short, *field = name.split(".")
        if not field:
            return {name: self._secrets[short]} if short in self._secrets else {}
        found = self._connections.get(short)
        fields = found and pick_field(found.kind, found.fields, field[0], has_default)
        return {f"{root}.{short}.{each}": text for each, text in (fields or {}).items()}


@contextmanager
def local_secrets(
    workflow: Workflow, secrets: Mapping[str, str], connections: Connections
) -> Iterator[LocalSecrets]:
    """Yields the values for the tasks of a run, and removes their files at the end. Raises
    UsageError if one is missing."""
    _check_texts("secrets", secrets)
    known = {name: _read_connection(name, given) for name, given in connections.items()}
    # Where teams share that folder, the TMPDIR of each is a private place in it.
    has_own_place = os.environ.get("TMPDIR", "").startswith(f"{_MEMORY}/")
    place = _MEMORY if os.access(_MEMORY, os.W_OK) and not has_own_place else None
    with tempfile.TemporaryDirectory(prefix="grampus-secrets-", dir=place) as folder:
        values = LocalSecrets(secrets, known, folder)
        missing = list({
            name: None for used in map(secret_names, workflow.tasks) for name in used.names
            if not values.read(name, name in used.defaulted)
        })  # fmt: skip
        if missing:
            raise UsageError(f"{workflow.name} uses {', '.join(missing)}: {_advice(missing[0])}")
        yield values


def _read_connection(name: str, given: str | Mapping[str, str]) -> Connection:
    fields = {"url": given} if isinstance(given, str) else dict(given)
    if "url" not in fields:
        raise UsageError(f"the connection {name} needs a `url`")
    _check_texts(f"connections.{name}", fields)
    kind = kind_of_url(fields["url"])
    return Connection(kind, complete_fields(kind, fields))


def _check_texts(root: str, values: Mapping[str, object]) -> None:
    if wrong := next((name for name, value in values.items() if not isinstance(value, str)), None):
        raise UsageError(f"the value of {root}.{wrong} has to be text")


def _advice(name: str) -> str:
    root, short, *_ = name.split(".")
    what = "it" if root == "secrets" else "its URL"
    return f'pass {what} here, as local({root}={{"{short}": …}})'
