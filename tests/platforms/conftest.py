"""Adds the guest's own log to the report of a failure."""

from __future__ import annotations

import pytest

_LOGS = """
    set +e
    journalctl --no-pager -n 120 -u 'grampus*' -u kubelet
    tail -n 30 /var/lib/grampus*/worker/warden.log
    tail -n 30 /var/log/grampus.log /var/log/pods/*/*/*.log /var/lib/docker/containers/*/*.log
"""


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    guest = getattr(item, "funcargs", {}).get("guest")
    if report.failed and guest and guest.is_running:
        report.sections.append(("Log of the guest", guest.attempt(_LOGS, within=120).stdout))
    return report
