"""`grampus quota` with the real API and the real ledger."""

import json

from tests.integration.cli_node import caller, found


def test_a_quota_is_set_changed_and_deleted(tmp_path, monkeypatch, capsys):
    with found(tmp_path, monkeypatch):
        grampus = caller(capsys)
        assert grampus("quota", "set", "ml_*", "--gpus", "0")[0] == 0
        _, out, _ = grampus("quota", "set", "ml_*", "--priority", "-5")
        assert out.split()[-4:] == ["ml_*", "any", "0", "-5"]
        for pattern, why in (("*", "not a team"), ("a b", "not a team"), ("m*", "overlaps")):
            code, _, err = grampus("quota", "set", pattern, "--slots", "1")
            assert code
            assert why in err
        assert json.loads(grampus("quota", "list", "-o", "json")[1]) == [
            {"pattern": "ml_*", "slots": None, "gpus": 0, "priority": -5}
        ]
        assert grampus("quota", "delete", "ml_*", "--yes")[0] == 0
        assert "there are no quotas" in grampus("quota", "list")[2]
