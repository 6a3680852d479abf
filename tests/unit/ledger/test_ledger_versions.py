"""The apply version of a ledger: a command increases it, no version is skipped, and it never
decreases.
"""

from __future__ import annotations

import subprocess
import sys
from importlib.resources import files
from pathlib import Path

import msgspec
import pytest

from grampus.errors import FolderError, Outdated, VersionMismatch
from grampus.ledger import commands, versions
from grampus.ledger.apply_versions import NEW_COMMANDS
from grampus.ledger.commands import Command, RaiseVersion
from grampus.ledger.dispatch.table import HANDLERS
from grampus.ledger.keys import handlers as cluster_handlers
from grampus.ledger.keys.commands import Delete, Put, encode_command
from grampus.ledger.keys.keyspace import Keyspace
from grampus.ledger.keys.values import KeysChanged
from grampus.ledger.ledger import Ledger
from grampus.ledger.migrations.scripts import scripts
from grampus.ledger.runs import commands as runs
from grampus.ledger.runs.commands import ApplyWorkflow2, Refusal
from grampus.storage.sqlite.migrations import schema_version

NOW = versions.newest()
NEXT = NOW + 1
OLDEST = versions.OLDEST_APPLIED
PLAIN_PUT = cluster_handlers.HANDLERS[Put]


class Mark(Command, frozen=True, tag="mark"):
    key: bytes


def put_twice(space: Keyspace, command: Put) -> object:
    if schema_version(space.db) == NEXT:
        PLAIN_PUT(space, command)
    return PLAIN_PUT(space, command)


def mark(tx, command: Mark) -> str:
    tx.db.execute("INSERT INTO mark (key, at) VALUES (?, 1)", (command.key,))
    return "marked"


def learn_the_next_version(patch: pytest.MonkeyPatch) -> None:
    """Adds a next version to this process: a changed handler, a new command, a new table."""
    patch.setattr(versions, "NEWEST", NEXT)
    patch.setitem(NEW_COMMANDS, "mark", NEXT)
    patch.setitem(HANDLERS, Mark, mark)
    patch.setitem(cluster_handlers.HANDLERS, Put, put_twice)
    script = files("tests.acceptance.next_grampus").joinpath("schema_next.sql")
    patch.setitem(scripts(), NEXT, script.read_text())


PUT = encode_command(Put(1, b"/k", b"v"))
MARK = msgspec.msgpack.encode(Mark(b"/k"))


def raising(to: int) -> bytes:
    return commands.encode_command(RaiseVersion(1, to))


def version_of_key(ledger: Ledger) -> int:
    found: int = ledger.database.value("SELECT version FROM kv WHERE key = ?", (b"/k",))
    return found


def test_a_new_ledger_begins_with_the_oldest_version_whatever_the_program_knows(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    learn_the_next_version(monkeypatch)
    ledger = Ledger(None)
    assert (ledger.apply_version, versions.newest()) == (versions.OLDEST_APPLIED, NEXT)
    ledger.close()


def test_handlers_and_schema_count_from_the_next_command_on(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    learn_the_next_version(monkeypatch)
    ledger = Ledger(None)
    answers, events = ledger.apply(1, 1, [PUT, raising(NEXT), MARK, PUT, raising(1)])
    assert answers[1:3] == [NEXT, "marked"]
    assert answers[4] == NEXT  # the version is reached already
    assert version_of_key(ledger) == 1 + 2
    assert [f.revision for f in events if isinstance(f, KeysChanged)] == [1, 2, 3]
    assert ledger.database.query("SELECT count(*), max(revision) FROM kv_history") == [(3, 3)]
    assert ledger.apply_version == NEXT
    ledger.close()


def test_what_is_not_known_here_stops_the_process_and_changes_nothing(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    path = tmp_path / "ledger.db"
    for entry, why in (
        (
            raising(NEXT),
            rf"entry 2 .* raises the ledger to apply version {NEXT}, {NOW} is known here",
        ),
        (MARK, r"entry 2 cannot be applied here \(Invalid value 'mark'"),
        (b"\x92\xa6kv-put", r"this server is older than its cluster: entry 2"),
        (msgspec.msgpack.encode(["kv-delete", 1, b"/k", b"", None, "more"]), "older than its"),
    ):
        path.unlink(missing_ok=True)
        ledger = Ledger(path)
        ledger.apply(1, 1, [PUT])
        with pytest.raises(Outdated, match=why):
            ledger.apply(2, 1, [encode_command(Delete(1, b"/k")), entry])
        ledger.close()
        again = Ledger(path)
        assert (again.applied_index, again.apply_version, version_of_key(again)) == (1, OLDEST, 1)
        again.close()
    # The newer program continues from there.
    learn_the_next_version(monkeypatch)
    ledger = Ledger(path)
    with pytest.raises(Outdated, match=f"Mark is not of apply version {OLDEST}"):
        ledger.apply(2, 1, [MARK])
    ledger.close()
    ledger = Ledger(path)
    ledger.apply(2, 1, [raising(NEXT), MARK])
    ledger.close()
    # And it cannot be downgraded.
    monkeypatch.undo()
    with pytest.raises(FolderError, match="cannot be downgraded"):
        Ledger(path)


def test_a_command_of_the_next_version_is_refused_before_it_is_in_the_log(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    learn_the_next_version(monkeypatch)
    ledger = Ledger(None)
    ledger.check_apply_version([PUT, raising(NEXT)])
    with pytest.raises(VersionMismatch, match="grampus cluster status shows which one is behind"):
        ledger.check_apply_version([PUT, MARK])
    ledger.apply(1, 1, [raising(NEXT)])
    ledger.check_apply_version([PUT, MARK])
    ledger.close()


def test_no_definition_is_read_before_every_server_can_read_it() -> None:
    """The definition is decoded neither before the proposal nor by `apply`."""
    ledger = Ledger(None)
    needs = [runs.encode_command(ApplyWorkflow2(1, "w", to, b"no server reads that"))
             for to in (NOW, NEXT)]  # fmt: skip
    with pytest.raises(VersionMismatch, match=f"version {OLDEST}, and this needs a newer one"):
        ledger.check_apply_version(needs[:1])
    ledger.apply(1, 1, [raising(NOW)])
    ((answer,), events) = ledger.apply(2, 1, needs[1:])
    assert isinstance(answer, Refusal)
    assert f"needs apply version {NEXT}, and the cluster is at {NOW}" in answer.reason
    assert events == []
    ledger.close()


def test_the_next_program_puts_no_definition_into_the_log_that_this_one_cannot_read(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    learn_the_next_version(monkeypatch)
    ledger = Ledger(None)
    ledger.apply(1, 1, [raising(NOW)])
    ledger.check_apply_version([runs.encode_command(ApplyWorkflow2(1, "w", NOW, b""))])
    with pytest.raises(VersionMismatch, match=f"at apply version {NOW}, and this needs a newer"):
        ledger.check_apply_version([runs.encode_command(ApplyWorkflow2(1, "w", NEXT, b""))])
    ledger.close()


def test_each_command_has_its_own_tag() -> None:
    tags = [
        kind.__struct_config__.tag
        for kind in [*versions.command_types(versions.newest()), *commands.COMMAND_TYPES]
    ]
    assert len(tags) == len(set(tags))


SCRIPT = """
from pytest import MonkeyPatch
from grampus.consensus.members import MemberChange, Members
from grampus.domain.cluster.member import Member
from grampus.ledger.commands import TakeChecksum, ReportChecksum
from tests.unit.ledger.test_ledger_versions import *
learn_the_next_version(MonkeyPatch())
ledger, index, members = Ledger(None), 0, Members()
def apply(*commands):
    global index
    index += 1
    ledger.apply(index, 1, list(commands))
def change(conf, **said):
    global index, members
    index += 1
    members = members.apply_change(conf, MemberChange(**said))
    ledger.apply_members(index, 1, members.encode())
servers = [Member(7919 ** n % 10007, f"s{n}", "h", n, n) for n in range(1, 9)]
ids = [server.id for server in servers]
for n in range(1, 9):
    change((ids[: n // 2], ids[n // 2 : n], [], [], False), added=tuple(servers[:n]))
    apply(PUT, encode_command(Put(n, b"/k/%d" % n, b"v")), commands.encode_command(TakeChecksum(n)))
    apply(*[commands.encode_command(ReportChecksum(n, index, id, "s")) for id in ids])
change((ids[4:], [], ids[:3], ids[3:4], True), lost=tuple(ids[2:5]))
apply(PUT, raising(NEXT), MARK, PUT)
change((ids[5:], [], [], [], False), lost=(ids[6],))
apply(*[encode_command(Put(n, b"/k/%d" % n, b"w")) for n in range(20)])
print(ledger.checksum(), members.removed, ledger.members.hex())
"""


def test_processes_with_other_hash_seeds_have_the_same_members_and_versions() -> None:
    said = {
        subprocess.run(
            [sys.executable, "-c", SCRIPT],
            env={"PYTHONHASHSEED": seed, "PYTHONPATH": ":".join(["src", ".", *sys.path])},
            capture_output=True, text=True, check=True, timeout=60,
        ).stdout
        for seed in ("1", "2", "3")
    }  # fmt: skip
    assert len(said) == 1
    assert "(" in said.pop()


@pytest.mark.parametrize(
    ("change", "named"),
    [
        ("ALTER TABLE run ADD COLUMN colour TEXT", "run"),
        ("CREATE TABLE extra (id INTEGER PRIMARY KEY)", "extra"),
        ("DROP TABLE pool", "pool"),
    ],
)
def test_a_folder_of_another_build_of_an_unreleased_version_is_refused(
    tmp_path, monkeypatch, change, named
):
    monkeypatch.setattr(versions, "RELEASED", versions.newest() - 1)
    path = tmp_path / "ledger.db"
    ledger = Ledger(path)
    ledger.apply(1, 1, [commands.encode_command(RaiseVersion(1, versions.newest()))])
    ledger.close()
    ledger = Ledger(path)
    ledger.database.execute(change)
    ledger.close()
    with pytest.raises(FolderError, match=rf"another development build.*\({named}\b"):
        Ledger(path)
