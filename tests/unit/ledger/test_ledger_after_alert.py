"""A task whose run an alert has started can send the same commands as any other."""

import pytest

from grampus.ledger.actor import NO_STAMP, As
from grampus.ledger.alerts.commands import AfterAlert
from grampus.ledger.apply_versions import AFTER_ALERT_VERSION
from grampus.ledger.commands import UNKNOWN_COMMAND, RaiseVersion, encode_command
from grampus.ledger.keys.commands import Put
from grampus.ledger.publishing.commands import publish_commands
from tests.unit.ledger.test_ledger_deployments import Site, member


def after_alert(command):
    return AfterAlert(1, "failing", 0, encode_command(command))


def test_it_can_publish_several_workflows():
    (publish,) = publish_commands(1, "id", [member("a"), member("b")])
    assert Site().do(after_alert(publish)) == [[1, True], [1, True]]
    assert Site(AFTER_ALERT_VERSION - 1).do(after_alert(publish)) == UNKNOWN_COMMAND


def test_it_cannot_publish_over_a_project():
    site, previous = Site(), Site(AFTER_ALERT_VERSION - 1)
    for each in (site, previous):
        each.deploy("a")
    assert "belongs to the project shop" in site.do(after_alert(member("a"))).reason
    assert previous.do(after_alert(member("a"))) == (1, False)


@pytest.mark.parametrize(
    "command",
    [
        Put(1, b"/k", b"v"),
        RaiseVersion(1, 1),
        As(1, "ann", "", "", NO_STAMP, "", "read", "", b""),
        after_alert(member("a")),
    ],
)
def test_it_contains_no_command_about_keys_callers_or_the_ledger(command):
    assert Site().do(after_alert(command)) == UNKNOWN_COMMAND
