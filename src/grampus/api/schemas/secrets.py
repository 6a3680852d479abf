"""Bodies of the routes for secrets, connections and their backup key.

Rule: no answer contains a value, except that for the backup key. Errors about a request do not
repeat what was sent.
"""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import ConfigDict, Field

from grampus.api.schemas.base import Answer, Request, Time
from grampus.domain.airflow.requests import ItemKind
from grampus.domain.airflow.variables import MAX_NAME
from grampus.domain.secrets.backup_key import KEY_DIGITS
from grampus.domain.secrets.choice import EARLIER_NAMES

KeyText = Annotated[str, Field(pattern=f"^[0-9a-f]{{{KEY_DIGITS}}}$")]
IfRevision = Annotated[int | None, Field(ge=0, le=2**62)]
IF_REVISION = (
    "Only if its last change has this revision; 0: only if it does not exist. Without it, the"
    " request is accepted in any case."
)
IF_LOCKED = "Only if the responding server cannot decrypt it, because its key is lost."


class HiddenRequest(Request):
    """A body that contains secrets."""

    model_config = ConfigDict(hide_input_in_errors=True)


class SecretAnswer(Answer):
    name: str = Field(examples=["crm_token"])
    workflows: str = Field(description="Pattern of the workflows that may read it.", examples=["*"])
    revision: int = Field(description="Of the last change.")
    changed: Time
    author: str = Field(description="Who has changed it.")
    locked: bool = Field(
        description="True if this cluster lacks the key that opens it. The request"
        " `unlockSecrets` repairs that."
    )
    limited: bool = Field(
        default=False,
        description="True if nobody has chosen its workflows, and there are users. It then reaches"
        f" only {EARLIER_NAMES}. The request `allowSecret` changes that.",
    )


class SecretList(Answer):
    items: list[SecretAnswer]


class ConnectionAnswer(SecretAnswer):
    kind: str = Field(examples=["sql"])
    fields: dict[str, str] = Field(
        description="Its fields, with `***` in the place of all that is secret.",
        examples=[{"url": "postgresql://etl:***@db.example.org/dw"}],
    )


class ConnectionList(Answer):
    items: list[ConnectionAnswer]


class SecretRequest(HiddenRequest):
    value: str = Field(description="Up to 32 KiB of text.", examples=["correct horse"])
    if_revision: IfRevision = Field(default=None, description=IF_REVISION)


class ConnectionRequest(HiddenRequest):
    kind: str = Field(
        description="`sql` or `http` for tasks; `mail`, `slack`, `teams`, `discord`, `pagerduty`,"
        " `webhook` or `heartbeat` for servers.",
        examples=["sql"],
    )
    fields: dict[str, str] = Field(
        description="`url`, with the password. `http` and `webhook` can also have `header`, as"
        " `Authorization: Bearer TOKEN`. `mail` needs `from` and `to`, with commas between several"
        " addresses. `pagerduty` needs `routing_key`, and its `url` has a default.",
        examples=[{"url": "postgresql://etl:correct-horse@db.example.org/dw"}],
    )
    keep: list[Literal["url", "password", "header", "routing_key"]] = Field(
        default=[],
        max_length=4,
        description="Secret parts that keep their stored value, so that you can change the rest"
        " without knowing them. The connection must exist, with the same kind.",
    )
    if_revision: IfRevision = Field(default=None, description=IF_REVISION)


class SecretSaved(Answer):
    name: str
    workflows: str
    created: bool = Field(description="False if it has replaced an earlier one.")


class AllowRequest(Request):
    kind: Literal["secret", "connection", "variable", "airflow-connection"] = "secret"
    name: str = Field(max_length=MAX_NAME, examples=["crm_token"])
    workflows: list[Annotated[str, Field(max_length=202)]] = Field(
        min_length=1, max_length=20, description="Patterns.", examples=[["etl_*"]]
    )


class BackupKeyAnswer(Answer):
    keys: list[str] = Field(description="Empty if there are no secrets.")


class BackupKeyRequest(HiddenRequest):
    keys: list[KeyText] = Field(min_length=1, max_length=1000)


class UnlockAnswer(Answer):
    opened: int = Field(description="How many of the keys belong to this cluster.")


class VariableAnswer(SecretAnswer):
    kind: ItemKind


class VariableList(Answer):
    items: list[VariableAnswer]


class VariableValue(Answer):
    value: str


class VariableRequest(HiddenRequest):
    value: str = Field(description="For a connection: Airflow's URI or JSON.", examples=["eu"])
    secret: bool = Field(default=False, description="Hide the value, whatever its name is.")
    if_revision: IfRevision = Field(default=None, description=IF_REVISION)
