"""What `cluster restore` and `cluster status` say about attempts that wait for their worker."""

from __future__ import annotations

from pathlib import Path

import pytest

from grampus.domain.cluster.lease import KEEP
from grampus.domain.cluster.member import Member
from grampus.domain.workflow import Shell, Task, Workflow
from grampus.ledger.bucket.commands import SetBucket
from grampus.ledger.commands import RaiseVersion, encode_command
from grampus.ledger.keys.join_token_commands import CreateReusableToken, CreateToken
from grampus.ledger.keys.join_tokens import list_tokens
from grampus.ledger.ledger import Ledger
from grampus.ledger.runs.commands import (
    ApplyWorkflow,
    BeginLeadership,
    MarkWorkerSilent,
    OpenWorkerSession,
    StartAttempts,
    SubmitRun,
    pack_definition,
)
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.workers.kept_attempts import advice_on_kept
from grampus.ledger.versions import newest
from grampus.server.bootstrap.restore_steps import revoke_join_tokens, steps_after_restore

LEASES = {"kept": KEEP, "long": 600_000, "short": None}
COMMANDS = ["grampus run declare-lost r kept", "grampus run declare-lost r long"]


@pytest.mark.parametrize(("host", "has_tls"), [("127.0.0.1", False), ("10.0.0.1", True)])
def test_attempts_with_long_leases_get_a_command(tmp_path: Path, host: str, has_tls: bool) -> None:
    ledger = Ledger(tmp_path / "ledger.db")

    def do(command):
        return ledger.apply(ledger.applied_index + 1, 1, [encode_command(command)])[0][0]

    tasks = tuple(Task(name, Shell("true"), lease=lease) for name, lease in LEASES.items())
    epoch = do(BeginLeadership(0, "n", 1))
    session = do(OpenWorkerSession(0, "w1", "i", "m", "b", True, "default", 4, "f", True))
    registered = ledger.applied_index
    do(ApplyWorkflow(0, "w", pack_definition(Workflow("w", tasks).content())))
    do(SubmitRun(1, "r", "w", 1, b"{}", "x", 0, 1))
    do(StartAttempts(2, epoch, session, "r", [(index, 1) for index in range(3)]))
    assert advice_on_kept(ledger.database, GraphCache()) == []
    ledger.snapshot(tmp_path / "copy.db")
    do(MarkWorkerSilent(3, epoch, session, registered))
    (advice,) = advice_on_kept(ledger.database, GraphCache(), "w1")
    assert advice.endswith("; ".join(COMMANDS))
    assert advice_on_kept(ledger.database, GraphCache(), "w2") == []
    ledger.close()

    steps = steps_after_restore(tmp_path / "copy.db", Path("/new"), Member(1, "r", host, 80, 81))
    assert [line.strip() for line in steps[-2:]] == COMMANDS
    assert ("/new/token" in steps[1], "/new/tls/ca.pem" in steps[1]) == (True, has_tls)


@pytest.mark.parametrize(("host", "left"), [("127.0.0.1", ["pool", "single"]), ("10.0.0.1", [])])
def test_join_tokens_for_the_old_authority_are_revoked(
    tmp_path: Path, host: str, left: list[str]
) -> None:
    ledger = Ledger(tmp_path / "ledger.db")
    single, pool = (CreateToken(0, id, "hash", "worker", "", 2**50) for id in ("single", "pool"))
    for command in (single, CreateReusableToken(0, pool, "")):
        ledger.apply(ledger.applied_index + 1, 1, [encode_command(command)])
    ledger.close()
    me = Member(1, "r", host, 80, 81)

    steps = steps_after_restore(tmp_path / "ledger.db", Path("/new"), me)
    assert "bucket.toml" not in "".join(steps)
    assert "--reusable" in "".join(steps)
    revoke_join_tokens(tmp_path / "ledger.db", me, (), now=5)

    ledger = Ledger(tmp_path / "ledger.db")
    assert sorted(row.id for row in list_tokens(ledger.database)) == left
    ledger.close()


def test_the_other_servers_need_the_credentials_of_the_bucket(tmp_path: Path) -> None:
    ledger = Ledger(tmp_path / "ledger.db")
    for command in (RaiseVersion(0, newest()), SetBucket(0, "s3://results")):
        ledger.apply(ledger.applied_index + 1, 1, [encode_command(command)])
    ledger.close()
    me = Member(1, "r", "10.0.0.1", 80, 81)
    for peers in ((), (me.address,)):
        steps = steps_after_restore(tmp_path / "ledger.db", Path("/new"), me, peers)
        assert "s3://results. Copy bucket.toml" in "".join(steps)
