"""The values of secrets and connections that one attempt may use, in the process of its task.

The worker passes them beside the spec of the attempt, because that is a file. Names are written as
in templates: `secrets.crm_token`, `connections.warehouse.url`.
"""

from __future__ import annotations

from typing import Any

from msgspec import Struct, msgpack

from grampus.domain.templates.references import SECRET_ROOTS, SecretText


class SecretValues(Struct, frozen=True):
    values: dict[str, str] = {}
    #: Paths of the files with the values that templates use with `| file`, by the same names.
    files: dict[str, str] = {}
    #: After a restart: the rendered `env` and `cwd`, which may contain secrets.
    rendered: dict[str, str] = {}

    def __repr__(self) -> str:
        return f"SecretValues({', '.join(self.values)})"

    def scope(self) -> dict[str, Any]:
        """Returns the roots `secrets` and `connections` of the scope of templates."""
        roots: dict[str, Any] = {root: {} for root in SECRET_ROOTS}
        for name, value in self.values.items():
            text = SecretText(value)
            text.path = self.files.get(name, "")
            *parents, last = name.split(".")
            place = roots
            for parent in parents:
                place = place.setdefault(parent, {})
            place[last] = text
        return roots

    def secrets(self) -> dict[str, str]:
        """Returns the secrets by name, without connections."""
        return {
            name.removeprefix("secrets."): value
            for name, value in self.values.items()
            if name.startswith("secrets.") and " " not in name  # Those are Grampus's own.
        }


_held = SecretValues()


def hold(values: SecretValues) -> None:
    """Stores `values` in the memory of this process, for `held`."""
    global _held
    _held = values


def receive_secrets(fd: int) -> None:
    """Reads the secrets of this attempt from a descriptor, and closes it, so that no process that
    the task starts can read them there."""
    with open(fd, "rb") as file:
        hold(msgpack.decode(file.read(), type=SecretValues))


def held() -> SecretValues:
    """Returns the values that `hold` has stored."""
    return _held
