"""Lists what a user has to do after `cluster restore` until the cluster works again."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

from grampus.config import BUCKET_FILE
from grampus.domain.cluster.member import Member
from grampus.domain.scalars.loopback import is_local_host
from grampus.ledger.bucket.queries import read_setting
from grampus.ledger.commands import encode_command
from grampus.ledger.keys.join_token_commands import RevokeToken
from grampus.ledger.keys.join_tokens import list_tokens
from grampus.ledger.ledger import Ledger
from grampus.ledger.restores.queries import read_peers
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.workers.kept_attempts import commands_for_kept


def original_peers(ledger_file: Path) -> tuple[str, ...]:
    """Returns the `--peers` of the snapshot's cluster, or () if it has recorded none."""
    with closing(Ledger(ledger_file)) as ledger:
        return read_peers(ledger.database)


def revoke_join_tokens(ledger_file: Path, me: Member, peers: tuple[str, ...], now: int) -> None:
    """A join token names its certificate authority, so none works with a new one. Left in the
    ledger, it would be listed as valid and raise an alert before it expires."""
    if not _has_authority(me, peers):
        return
    ledger = Ledger(ledger_file)
    try:
        unused = [row.id for row in list_tokens(ledger.database) if row.used is None]
        if commands := [encode_command(RevokeToken(now, id)) for id in unused]:
            ledger.apply(ledger.applied_index + 1, ledger.applied_term, commands)
    finally:
        ledger.close()


def _has_authority(me: Member, peers: tuple[str, ...]) -> bool:
    return bool(peers) or not is_local_host(me.host)


def steps_after_restore(
    ledger_file: Path, folder: Path, me: Member, peers: tuple[str, ...] = ()
) -> list[str]:
    """Returns the steps that follow the start of the server, as lines of text. `peers` is the
    result of `original_peers`."""
    ledger = Ledger(ledger_file)
    try:
        db = ledger.database
        ephemeral = {name for (name,) in db.query("SELECT name FROM ephemeral_worker")}
        has_reusable_token = bool(db.one("SELECT 1 FROM join_token WHERE reusable"))
        names = [name for (name,) in db.query("SELECT name FROM worker_key ORDER BY name")]
        kept = commands_for_kept(db, GraphCache(), only_unreachable=False)
        bucket = read_setting(RunQueries(db, GraphCache()))
    finally:
        ledger.close()
    clients = f"Give clients the new API token, {folder / 'token'}"
    if _has_authority(me, peers):
        clients += f", and the new certificate authority, {folder / 'tls' / 'ca.pem'}"
    steps = [
        [
            "Stop the servers and workers of the old cluster before a worker joins this one, or"
            " unfinished tasks and schedules will run twice. That also applies to a test copy."
        ],
        [f"{clients}."],
    ]
    workers = [name for name in names if name not in ephemeral]
    steps += _join_with_secrets(workers) if peers else _join_with_tokens(me, workers)
    if bucket is not None:
        steps.append([
            f"Every server needs the credentials for {bucket.url}. Copy {BUCKET_FILE} into the data"
            " folder of each other server, unless its setting bucket_credentials names the file."
            " Then check:",
            "grampus cluster storage show",
        ])  # fmt: skip
    if has_reusable_token or (ephemeral and not peers):
        steps.append([
            "Give ephemeral workers a new token, unless they join with a secret:",
            "grampus cluster token --role worker --reusable",
        ])  # fmt: skip
    if kept:
        steps.append([
            "These attempts wait for their old worker, whose name is taken until then. When their"
            " processes are gone, let them start again:",
            *(command for commands in kept.values() for command in commands),
        ])  # fmt: skip
    return _numbered(steps)


def _join_with_secrets(workers: list[str]) -> list[list[str]]:
    steps = [
        ["Start the other servers with their usual commands and new folders."],
        ["Start ephemeral workers as usual. The old ones exit by themselves."],
    ]
    if workers:
        steps.append([
            "Free the names of the other workers, then start them as usual, with empty folders:",
            *(f"grampus worker remove {name}" for name in workers),
        ])  # fmt: skip
    return steps


def _join_with_tokens(me: Member, workers: list[str]) -> list[list[str]]:
    join = f"--join {me.address} --token-file FILE"
    return [
        [
            "Join more servers, each with a new folder and a token of its own:",
            "grampus cluster token > FILE",
            f"grampus server start --data EMPTY_DIR --name NAME --listen HOST:PORT {join}",
        ],
        [
            "Join the workers with empty folders. To keep its name, a worker needs a token for it:",
            *(
                f"grampus cluster token --role worker --name {name} > {name}.join"
                for name in workers or ["NAME"]
            ),
            f"grampus worker start --data EMPTY_DIR --name NAME {join}",
        ],
    ]


def steps_for_single_node(folder: Path, interrupted: int) -> list[str]:
    """Returns what to do before and after `grampus up`. `interrupted` is the number of tasks that
    were running when the snapshot was taken."""
    stop = "Stop the old node and its tasks first, or work will run twice."
    if interrupted:
        stop += f" Tasks that were running ({interrupted}) are treated as after a reboot."
    options = (
        "Add the old node's options, such as --listen and --group. A snapshot has no settings."
    )
    clients = (
        f"After the start, give remote clients the new API token, {folder / 'token'}, and the new"
        f" certificate authority, {folder / 'tls' / 'ca.pem'}."
    )
    return _numbered([[stop], [options], [clients]])


def _numbered(steps: list[list[str]]) -> list[str]:
    return [
        line
        for number, (first, *commands) in enumerate(steps, 1)
        for line in (f"{number}. {first}", *(f"     {command}" for command in commands))
    ]
