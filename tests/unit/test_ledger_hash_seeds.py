"""Servers whose processes have different hash seeds have equal ledgers: the order of a set never
reaches a table. The tests of the ledger run under two seeds, and give the same checksums."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from grampus.ledger import versions

TESTS = Path(__file__).parents[1]
#: Together they have all commands of the newest apply version.
FILES = [
    f"unit/test_{name}.py"
    for name in (
        "cluster_rules", "ledger_access", "ledger_logins",
        "ledger_alerts", "ledger_notifications", "ledger_backfills",
        "ledger_keys_join_tokens", "ledger_alerts_loops", "ledger_notification_parts",
        "ledger_services_rollback", "ledger_service_scaling",
        "ledger_deadlines", "ledger_endpoints", "ledger_following", "ledger_heartbeats",
        "ledger_looks", "ledger_models", "ledger_notes", "ledger_pools", "ledger_runs_control",
        "ledger_runs_task_control", "ledger_runs_element_deletion", "ledger_service_spread",
        "ledger_service_steps", "ledger_services", "ledger_sub_runs", "ledger_topics",
        "ledger_vault", "ledger_waits", "ledger_publishing", "ledger_windows",
        "ledger_backfills_reverse", "ledger_approvals",
        "ledger_reservations", "ledger_deployments", "ledger_labels",
        "ledger_bookings", "ledger_calls", "ledger_run_warnings", "ledger_cache", "ledger_outputs",
        "ledger_notes_sync", "ledger_runs_late_success", "ledger_bucket", "ledger_elastic",
        "ledger_experiments", "ledger_quotas", "ledger_airflow",
    )
] + ["properties/test_flow_commands.py", "properties/test_maps.py"]  # fmt: skip


@pytest.mark.timeout(1500)
def test_the_ledgers_of_all_tests_are_equal_under_two_hash_seeds(tmp_path: Path) -> None:
    files = [str(TESTS / file) for file in FILES]
    running = [
        subprocess.Popen(
            [sys.executable, "-m", "pytest", "-q", "-p", "tests.unit.ledger_sums",
             "-p", "no:cacheprovider", "-m", "not faults", *files],
            env=os.environ | {"PYTHONHASHSEED": seed, "LEDGER_SUMS": str(tmp_path / seed)},
            cwd=TESTS.parent, stdout=subprocess.PIPE, text=True,
        )
        for seed in ("1", "2")
    ]  # fmt: skip
    for process in running:
        said, _ = process.communicate()
        assert process.returncode == 0, said
    (tags, *first), (_, *second) = [
        (tmp_path / seed).read_text().splitlines() for seed in ("1", "2")
    ]
    commands = versions.command_types(versions.newest())
    assert {str(kind.__struct_config__.tag) for kind in commands} <= set(tags.split())
    assert [one.split()[0] for one, two in zip(first, second, strict=True) if one != two] == []
