"""A released command can get a field, and the previous release never sees it."""

from contextlib import closing

import msgspec
import pytest

from grampus.errors import VersionMismatch
from grampus.ledger import versions
from grampus.ledger.actor import NO_STAMP, As
from grampus.ledger.alerts.commands import AfterAlert
from grampus.ledger.apply_versions import NEW_FIELDS
from grampus.ledger.commands import Command, RaiseVersion, encode_command
from grampus.ledger.deployments.commands import Checkout, Deployment, deploy_commands
from grampus.ledger.dispatch.table import HANDLERS
from grampus.ledger.ledger import Ledger
from grampus.ledger.publishing.commands import TrialGroup, publish_commands, trial_commands
from tests.promises.ledger_logs import read_logs

NEXT = versions.OLDEST_APPLIED + 1


class _NewFields(Command, frozen=True, kw_only=True):
    colour: str = ""
    coats: int = 1


class Paint(_NewFields, frozen=True, tag="paint"):
    """It was released with these two fields."""

    at: int
    wall: str = "north"


class PaintBoth(Paint, frozen=True, tag="paint-both"):
    other: Paint | None = None


PLAIN, RED = Paint(1), Paint(1, colour="red")


@pytest.fixture(autouse=True)
def paint(monkeypatch):
    for kind in (Paint, PaintBoth):
        monkeypatch.setitem(HANDLERS, kind, lambda tx, command: command)
        fields = {"colour": NEXT, "coats": NEXT}
        monkeypatch.setitem(NEW_FIELDS, kind.__struct_config__.tag, fields)


@pytest.fixture
def ledger(paint):
    with closing(Ledger(None)) as opened:
        yield opened


def as_user(command):
    return As(1, "ann", "", "", NO_STAMP, "", "paint", "", encode_command(command))


def after_alert(command):
    return AfterAlert(1, "w", 0, encode_command(command))


def deployed(command):
    deployment = Deployment(source="shop", checkout=Checkout(), members=[command], files=["a.py"])
    return deploy_commands(1, "d", deployment)[-1]


def published(command):
    return publish_commands(1, "p", [command])[-1]


def tried(command):
    trial = msgspec.defstruct("Trial", ["at", "workflow"], bases=(Command,), tag=True)(1, "w")
    return trial_commands("t", TrialGroup(trial, (command,)))[-1]


@pytest.mark.parametrize(
    ("command", "stored"),
    [
        (PLAIN, ["paint", 1, "north"]),
        (RED, ["paint", 1, "north", "red"]),
        (Paint(1, coats=2), ["paint", 1, "north", "", 2]),
        (PaintBoth(1, "south", PLAIN), ["paint-both", 1, "south", ["paint", 1, "north"]]),
    ],
)
def test_a_command_ends_before_the_new_fields_that_it_does_not_use(ledger, command, stored):
    data = encode_command(command)
    assert data == msgspec.msgpack.encode(stored)
    assert ledger.apply(1, 1, [raising(), data])[0] == [NEXT, command]


def raising():
    return encode_command(RaiseVersion(1, NEXT))


@pytest.mark.parametrize("pack", [deployed, published, tried])
def test_so_does_a_command_in_the_data_of_another(pack):
    assert msgspec.msgpack.encode(["paint", 1, "north"]) in pack(PLAIN).data


@pytest.mark.parametrize(
    "send",
    [
        lambda command: command,
        lambda command: PaintBoth(1, other=command),
        as_user,
        lambda command: as_user(after_alert(command)),
        deployed,
        published,
        tried,
    ],
)
def test_a_new_field_waits_until_every_server_knows_it(ledger, send):
    ledger.check_apply_version([encode_command(send(PLAIN))])
    with pytest.raises(VersionMismatch):
        ledger.check_apply_version([encode_command(send(RED))])
    ledger.apply(1, 1, [raising()])
    ledger.check_apply_version([encode_command(send(RED))])


def test_the_commands_of_the_release_are_encoded_as_it_did(ledger):
    """If this fails, a new field isn't at the end, or is missing in `NEW_FIELDS`."""
    logs = read_logs(versions.RELEASED)
    for data in {command for log in logs for entry in log.entries for command in entry}:
        # Some recorded commands have an integer for a float, so their bytes can differ.
        again = encode_command(ledger._decoder.decode(data))
        assert msgspec.msgpack.decode(again) == msgspec.msgpack.decode(data)
