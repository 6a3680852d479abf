"""Query parameters and keys of bodies that a request has several times."""

from __future__ import annotations

from tests.integration.api_node import play, problem_of


def test_a_single_value_that_is_given_twice_is_refused(tmp_path):
    async def scenario(node):
        for query, field in (("workflow=a&workflow=b", "workflow"), ("limit=1&limit=2", "limit")):
            answer = await node.client.get(f"/api/v1/runs?{query}")
            (problem,) = problem_of(answer, 422, "invalid-input")["problems"]
            assert problem["field"] == f"query.{field}"
        for query in ("state=FAILED&state=RUNNING", "limit=1&limit=1"):
            assert (await node.client.get(f"/api/v1/runs?{query}")).status_code == 200
        body = b'{"workflow": "a", "params": {"n": 1, "n": 2}}'
        answer = await node.client.post("/api/v1/runs", content=body)
        assert "the key 'n' is given twice" in problem_of(answer, 400, "malformed")["detail"]

    play(tmp_path, scenario)
