"""Quotas in the ledger, and who owns a name."""

from grampus.domain.resources.quota import Quota, TeamRules
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.quotas import handlers
from grampus.ledger.quotas.commands import DeleteQuota, SetQuota
from grampus.ledger.quotas.queries import list_quotas
from grampus.ledger.versions import newest
from tests.support.worlds.world import World


def test_a_quota_from_its_creation_to_its_end():
    world = World()
    assert list_quotas(world.queries()) == ()
    world.propose(RaiseVersion(1, newest()))
    world.propose(SetQuota(1, "ml_*", 4, 2, None), SetQuota(1, "ml_*", None, 0, -5))
    for pattern in ("m*", "ml_big_*", "ml_one"):
        assert "overlaps with ml_*" in world.propose(SetQuota(1, pattern, 1, 1, 1))[0].reason
    assert list_quotas(world.queries()) == (Quota("ml_*", 4, 0, -5),)
    deleted, again = world.propose(DeleteQuota(1, "ml_*"), DeleteQuota(1, "ml_*"))
    assert (deleted, again.code) == ("deleted", "not-found")


def test_the_owner_is_a_quota_then_an_authored_pattern_then_the_user():
    rules = TeamRules((Quota("ml_big_*"), Quota("g*")), ("ml_*",))
    owners = [rules.owner_of(name, "ann") for name in ("ml_big_a", "ml_a", "x", "grampus.kernel")]
    assert owners == ["ml_big_*", "ml_*", "@ann", "@ann"]


def test_a_full_list_of_quotas_can_still_be_changed_one_by_one(monkeypatch):
    monkeypatch.setattr(handlers, "MAX_QUOTAS", 2)
    world = World()
    world.propose(RaiseVersion(1, newest()))
    world.propose(SetQuota(1, "b*", 4, 5, 6), SetQuota(1, "a*", 1, 2, 3))
    third, changed = world.propose(SetQuota(1, "c*", 1, 1, 1), SetQuota(1, "a*", 0, None, None))
    assert (third.code, changed) == ("too-many", "set")
    world.propose(DeleteQuota(1, "b*"))
    assert list_quotas(world.queries()) == (Quota("a*", 0, 2, 3),)
