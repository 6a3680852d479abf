"""Commands that change models. The rules of `ledger.runs.commands` apply.

Names of models and aliases are checked before the command is proposed. `by` is the name of the
person or run, as text. `if_version` makes a command that changes an alias a compare-and-set: it is
accepted if the alias names this version; 0 means that there must be no such alias, and None accepts
any state.
"""

from __future__ import annotations

from grampus.domain.model import ModelOrigin
from grampus.ledger.commands import Command

#: Size of a binary hash in `AddModelVersion.blobs`.
HASH_BYTES = 32


class AddModelVersion(Command, frozen=True, tag="add-model-version"):
    """Adds a version, unless the model has one with the same manifest. Then that version gets the
    metrics, which replace earlier ones with the same names. All blobs must be stored before.

    With an alias, the command also does what SetModelAlias does: if that is refused, nothing is
    added. Answer: the version, and True if it was created."""

    at: int
    model: str
    #: Hash of the blob with `Manifest.content()`.
    manifest: str
    format: str
    files: int
    size: int
    #: All hashes in `Manifest.blobs`, as HASH_BYTES bytes each.
    blobs: bytes
    base: int | None
    #: True if an incremental update of `base` made the version. Old versions of this kind are
    #: deleted when nothing uses them; see `ledger.notes.versions_kept`.
    learned: bool
    metrics: dict[str, float]
    origin: ModelOrigin | None
    #: The alias that names the version from now on, or "".
    alias: str
    if_version: int | None
    by: str


class AddVersionWithHoldout(AddModelVersion, frozen=True, tag="add-version-with-holdout"):
    """Also makes the version wait for its score, unless it has one."""


class SetModelAlias(Command, frozen=True, tag="set-model-alias"):
    """Makes an alias name a version. Accepted even if it names that version already. Answer: the
    version that it named before, or 0."""

    at: int
    model: str
    alias: str
    version: int
    if_version: int | None
    by: str


class RollBackModelAlias(Command, frozen=True, tag="roll-back-model-alias"):
    """Moves an alias back, and the services that follow it, without steps.
    Answer: the version that it named before, and the one that it names now."""

    at: int
    model: str
    alias: str
    #: None for the last version that has served and was not rolled back.
    version: int | None
    if_version: int | None
    by: str


class DeleteModelAlias(Command, frozen=True, tag="delete-model-alias"):
    """Deletes an alias. Answer: the version that it named."""

    at: int
    model: str
    alias: str
    if_version: int | None
    by: str


class DeleteModelVersion(Command, frozen=True, tag="delete-model-version"):
    """Deletes a version that nothing uses. Its number is not used again. Answer: "deleted"."""

    at: int
    model: str
    version: int
    by: str


class DeleteModel(Command, frozen=True, tag="delete-model"):
    """Deletes a model with its aliases and versions, if no run and no service uses one of them.
    Deletes the oldest versions first, and a limited number. Answer: how many versions are left."""

    at: int
    model: str
    by: str


ModelCommand = (
    AddModelVersion
    | SetModelAlias
    | RollBackModelAlias
    | DeleteModelAlias
    | DeleteModelVersion
    | DeleteModel
)
