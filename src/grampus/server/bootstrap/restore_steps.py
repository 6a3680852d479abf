"""Lists what a user has to do after `cluster restore` until the cluster works again."""

from __future__ import annotations

from pathlib import Path

from grampus.domain.cluster.member import Member
from grampus.domain.scalars.loopback import is_local_host
from grampus.ledger.ledger import Ledger
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.workers.kept_attempts import commands_for_kept


def steps_after_restore(ledger_file: Path, folder: Path, me: Member) -> list[str]:
    """Returns the steps that follow the start of the server, as lines of text."""
    ledger = Ledger(ledger_file)
    try:
        db = ledger.database
        workers = [name for (name,) in db.query("SELECT name FROM worker_key ORDER BY name")]
        kept = commands_for_kept(db, GraphCache(), only_unreachable=False)
    finally:
        ledger.close()
    join = f"--join {me.address} --token-file FILE"
    clients = f"Give clients the new API token, {folder / 'token'}"
    if not is_local_host(me.host):
        clients += f", and the new certificate authority, {folder / 'tls' / 'ca.pem'}"
    steps = [
        [
            "Stop the servers and workers of the old cluster before a worker joins this one, or"
            " unfinished tasks and schedules will run twice. That also applies to a test copy."
        ],
        [f"{clients}."],
        [
            "Join more servers, each with an empty folder and a token of its own:",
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
    if kept:
        steps.append([
            "These attempts wait for their old worker, whose name is taken until then. When their"
            " processes are gone, let them start again:",
            *(command for commands in kept.values() for command in commands),
        ])  # fmt: skip
    return _numbered(steps)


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
