"""An author of `etl_*` gets at nothing of `hr_*` through a definition, a task or a model."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from grampus.domain.tracking.mlflow_address import MLFLOW_PATH
from grampus.ids import content_hash
from grampus.ledger.models.queries import explain_rejection, run_model
from tests.integration.api_node import Node, play, problem_of, shell
from tests.integration.api_team import (
    Team,
    add_user,
    begin_task,
    manifest,
    one_task,
    service,
    upgrade,
)


def score(name: str, model: str) -> dict[str, Any]:
    return one_task(name, {"type": "score", "model": model, "source": ["/a.csv"], "target": "/b"})


def naming(prefix: str) -> list[tuple[str, dict[str, Any]]]:
    """Returns definitions that name something of a team, each with the role that this takes."""
    name = f"{prefix}_main"
    with_own_program = service("etl_z", {"type": "shell", "command": "true"})
    with_own_program["tasks"][0]["model"] = {"type": "serve", "model": name}
    return [
        ("operator", one_task("etl_x", {"type": "workflow", "name": name})),
        ("viewer", one_task("etl_x", {"type": "wait", "after": f"{name}/one"})),
        ("viewer", shell("etl_x", schedule={"after": [name], "overlap": "queue"})),
        ("viewer", shell("etl_x", schedules={"a": {"event": f"hook/{name}", "overlap": "queue"}})),
        ("author", score("etl_x", f"{name}@prod")),
        ("author", one_task("etl_x", {"type": "shell", "command": "true"}, spark=name)),
        ("author", service("etl_y", {"type": "serve", "model": name})),
        ("author", with_own_program),
    ]


def test_records_need_the_author_role_on_their_service(tmp_path: Path) -> None:
    reading = one_task("etl_x", {"type": "shell", "command": "true"}, reads={"pay.records": "in"})
    paths = (
        "/services/pay/records", "/services/pay/records/outputs",
        "/datasets/pay.records/versions/latest", f"/datasets/pay.records/parts/{'0' * 64}",
    )  # fmt: skip

    async def scenario(node: Node) -> None:
        await upgrade(node)
        for role in ("viewer", "operator", "author"):
            user = await add_user(node, f"a{role}", role, "pay")
            for path in paths:
                assert ((await user.send("GET", path)).status_code == 403) == (role != "author")
        anna = await add_user(node, "anna", "author", "etl_*")
        refusal = await anna.send("POST", "/runs:trial", {"definition": reading})
        assert "needs the role author for pay" in refusal.text

    play(tmp_path, scenario)


def test_a_trial_cannot_bring_code_for_a_workflow_of_another_team(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await upgrade(node)
        anna = await add_user(node, "anna", "author", "etl_*")
        caller = one_task("etl_top", {"type": "workflow", "name": "etl_x", "call": True})
        for callee, status in (
            (shell("hr_main"), 403),
            (one_task("etl_x", {"type": "workflow", "name": "hr_main"}), 403),
            (shell("etl_x"), 202),
        ):
            body = {"definition": caller, "callees": [callee]}
            assert (await anna.send("POST", "/runs:trial", body)).status_code == status

    play(tmp_path, scenario)


def test_every_route_refuses_every_forbidden_definition(tmp_path: Path) -> None:
    forbidden = [(each, 403, f"needs the role {role} for hr_main") for role, each in naming("hr")]
    query = {"type": "sql", "url": "{{ connections.db.url }}", "statement": "SELECT 1"}
    for action, status, text in (
        ({"type": "notebook", "path": "hr/pay.ipynb"}, 403, "anna may not read"),
        ({"type": "notebook", "path": "hr/a.ipynb"}, 403, "anna may not read"),
        ({"type": "approve", "text": "Go?", "who": ["hugo"]}, 422, "no active user hugo"),
        (query, 422, "is not a database"),
    ):
        forbidden.append((one_task("etl_x", action), status, text))

    async def scenario(node: Node) -> None:
        root = await upgrade(node)
        await Team("hr").create(root)
        anna = await add_user(node, "anna", "author", "etl_*")
        await add_user(node, "hugo", "viewer", "*")
        versions = [(await root.apply(each))["version"] for each, _, _ in forbidden]
        newest = (await root.apply(shell("etl_x")))["version"]
        await root.do("POST", "/users/hugo/disable")
        await root.do(
            "PUT", "/connections/db?workflows=*", {"kind": "sql", "fields": {"url": "ftp://x/y"}}
        )

        for version, (definition, status, text) in zip(versions, forbidden, strict=True):
            body = {"definition": definition}
            project = {"source": "etl_project", "items": [body | {"file": "x.yaml"}]}
            routes = {
                "/workflows": body,
                "/services": body,
                "/runs:trial": body,
                "/workflows:batch": {"items": [body]},
                "/deployments": project,
                "/deployments:plan": project,
            }
            if "service" not in definition:
                routes["/workflows/etl_x/rollback"] = {"version": version}
            for path, sent in routes.items():
                answer = await anna.send("POST", path, sent)
                assert answer.status_code == status, (path, answer.text)
                assert text in answer.json()["detail"], path
        assert (await root.get("/workflows/etl_x"))["version"] == newest

    play(tmp_path, scenario)


def test_only_its_authors_download_a_model(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        root = await upgrade(node)
        for name in ("etl_churn", "hr_churn"):
            await root.add_model(name, name.encode())
        own, other = (f"/model-files/{content_hash(name)}" for name in (b"etl_churn", b"hr_churn"))
        author = await add_user(node, "anna", "author", "etl_*")
        assert (await author.send("GET", own)).content == b"etl_churn"
        problem_of(await author.send("GET", other), 404, "not-found")
        for name, role in (("otto", "operator"), ("vera", "viewer"), ("gus", "guest")):
            user = await add_user(node, name, role, "etl_*")
            problem_of(await user.send("GET", own), 403, "forbidden")

    play(tmp_path, scenario)


def test_mlflow_learns_why_a_caller_is_refused(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await upgrade(node)
        guest = await add_user(node, "gus", "guest", "etl_*")
        for token, code in (("wrong", "UNAUTHENTICATED"), (guest.token, "PERMISSION_DENIED")):
            path = f"{MLFLOW_PATH}/api/2.0/mlflow/experiments/search"
            found = await node.client.get(path, headers={"Authorization": f"Bearer {token}"})
            assert found.json()["error_code"] == code
            assert found.json()["message"] == found.json()["detail"]

    play(tmp_path, scenario)


def test_a_definition_names_only_what_its_author_may_use(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        root = await upgrade(node)
        etl, hr = await Team("etl").create(root), await Team("hr").create(root)
        anna = await add_user(node, "anna", "author", "etl_*")
        for _, definition in naming("etl"):
            await anna.apply(definition)

        # A hash is no permission, until she has sent the bytes.
        await anna.apply(shell("etl_x", bundle=etl.bundle))
        stolen = {"definition": shell("etl_x", bundle=hr.bundle)}
        problem_of(await anna.send("POST", "/workflows", stolen), 409, "missing-bundle")
        copy = {"manifest": manifest(hr.name.encode())}
        problem_of(await anna.send("POST", "/models/etl_m/versions", copy), 409, "missing-files")
        problem_of(await anna.send("GET", f"/model-files/{hr.bundle}"), 404, "not-found")
        assert (await anna.send("PUT", f"/bundles/{hr.bundle}", b"guess")).status_code == 422
        assert (await anna.send("HEAD", f"/bundles/{hr.bundle}")).status_code == 404
        await anna.do("PUT", f"/bundles/{hr.bundle}", b"files of hr")
        await anna.do("POST", "/workflows", stolen)

        # Secrets can't be shadowed, and remarks don't tell which others exist.
        for scope in ("*", "hr_main", "e*", "grampus.notes"):
            put = await anna.send("PUT", f"/secrets/hr_main?workflows={scope}", {"value": "mine!"})
            problem_of(put, 403, "forbidden")
        action = {"type": "shell", "command": "true"}
        uses = one_task("etl_x", action, env={"A": "{{ secrets.hr_main }}"})
        assert "hr_main does not exist yet" in (await anna.apply(uses))["note"]
        slack = {"kind": "slack", "fields": {"url": "https://chat.example/x"}}
        await root.do("PUT", "/connections/chat?workflows=etl_*", slack)
        await root.do("PUT", "/connections/pager?workflows=hr_*", slack)
        database = {"kind": "sql", "fields": {"url": "sqlite:////x"}}
        for method, path, body in (
            ("PUT", "pager?workflows=etl_x", database),
            ("PUT", "new?workflows=etl_*", slack),
            ("PUT", "chat?workflows=etl_x", database),
            ("DELETE", "chat?workflows=etl_*", None),
        ):
            refused = problem_of(
                await anna.send(method, f"/connections/{path}", body), 403, "forbidden"
            )
            assert "role admin" in refused["detail"]

    play(tmp_path, scenario)


def test_a_task_acts_within_the_scope_of_its_version(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        root = await upgrade(node)
        for name in ("etl_old", "etl_other", "hr_main"):
            await root.apply(shell(name))
        old = await begin_task(node, await root.start("etl_old"))
        assert (await old.send("GET", "/runs")).status_code == 401  # There are no users yet.
        anna = await add_user(node, "anna", "author", "etl_*", "etl_small_*", "hr_*")
        await root.do("PUT", "/cluster/isolation", {"mode": "off"})
        await old.start("hr_main")
        problem_of(await old.send("DELETE", "/workflows/hr_main"), 403, "forbidden")

        await anna.apply(shell("etl_main"))
        await root.apply(shell("etl_main"))  # The same version keeps its scope.
        task = await begin_task(node, await root.start("etl_main"))
        await task.start("etl_other")
        await task.add_model("etl_m", b"one", alias="prod")
        assert await task.list("/workflows") == ["etl_main", "etl_old", "etl_other"]
        problem_of(await task.send("POST", "/runs", {"workflow": "hr_main"}), 404, "not-found")
        trial = await anna.do("POST", "/runs:trial", {"definition": shell("etl_small_x")})
        assert await (await begin_task(node, trial["id"])).list("/workflows") == []

        # `grampus model update` uploads a file for its task.
        for by, content, status in ((anna, b"hers", 200), (root, b"not hers", 404)):
            path = f"/model-files/{content_hash(content)}"
            await by.do("PUT", path, content)
            assert (await task.send("GET", path)).status_code == status

        # An admin who restarts a service, or rolls it back, doesn't widen its scope.
        await anna.apply(service("etl_web"))
        await root.apply(service("etl_web", {"type": "shell", "command": "fixed"}))
        await anna.apply(service("etl_web"))
        await anna.apply(service("etl_api", {"type": "serve", "model": "etl_m", "alias": "prod"}))
        await root.add_model("etl_m", b"two", alias="prod")
        sql = "SELECT workflow, version, pattern FROM version_scope WHERE workflow IN (?, ?)"
        rows = await node.reads.query(lambda q: q.database.query(sql, ("etl_web", "etl_api")))
        assert rows == [
            ("etl_api", 1, "etl_*"), ("etl_api", 2, "etl_*"),
            ("etl_web", 1, "etl_*"), ("etl_web", 2, "*"), ("etl_web", 3, "etl_*"),
        ]  # fmt: skip

    play(tmp_path, scenario)


def test_an_alias_counts_only_if_an_author_of_the_follower_moved_it(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        root = await upgrade(node)
        await root.add_model("shared_m", b"one", alias="prod")
        anna = await add_user(node, "anna", "author", "etl_*", "shared_*")
        hugo = await add_user(node, "hugo", "author", "hr_*", "shared_*")
        serve = {"type": "serve", "model": "shared_m", "alias": "prod"}
        await anna.apply(service("etl_api", serve))
        await hugo.apply(service("hr_api", serve))
        references = {"hr_alias": "shared_m@prod", "hr_newest": "shared_m", "hr_two": "shared_m@2"}
        for name, reference in references.items():
            await hugo.apply(score(name, reference))

        async def version_of(workflow: str) -> int | None:
            found = await node.reads.query(run_model, await hugo.start(workflow), 0)
            return found and found[1]

        async def served() -> list[str]:
            return await root.list("/services", "model")

        assert await version_of("hr_alias") == 1
        await anna.add_model("shared_m", b"two", alias="prod")
        assert await served() == ["shared_m@2", "shared_m@1"]
        assert [await version_of(name) for name in references] == [None, None, 2]
        who = "anna moved shared_m@prod to version 2, and anna is not an author of hr_a"
        assert who in await node.reads.query(explain_rejection, "shared_m@prod", "hr_alias")
        assert who in (await hugo.get("/services/hr_api"))["alias_rejected"]
        applied = await hugo.send("POST", "/services", {"definition": service("hr_api", serve)})
        assert who in problem_of(applied, 409, "conflict")["detail"]

        await hugo.do("PUT", "/models/shared_m/aliases/prod", {"version": 2})
        await hugo.apply(service("hr_api", serve))
        assert (await served(), await version_of("hr_alias")) == (["shared_m@2"] * 2, 2)

        # A rollback is no way around it, and for a task its scope counts.
        await anna.do("POST", "/models/shared_m/aliases/prod/rollback", {"version": 1})
        assert await served() == ["shared_m@1", "shared_m@2"]
        await hugo.apply(shell("shared_train"))
        task = await begin_task(node, await hugo.start("shared_train"))
        await task.add_model("shared_m", b"three", alias="prod")
        assert await served() == ["shared_m@1", "shared_m@2"]

    play(tmp_path, scenario)


def test_a_refused_read_shows_nothing_of_a_hidden_writer(tmp_path: Path) -> None:
    def using(name: str, **datasets: Any) -> dict[str, Any]:
        return one_task(name, {"type": "shell", "command": "true"}, **datasets)

    def reading(dataset: str) -> dict[str, Any]:
        timed = {"schedule": {"cron": "0 7 * * *"}}
        return {"definition": using("etl_x", reads={dataset: "in"}) | timed}

    async def scenario(node: Node) -> None:
        admin = await upgrade(node)
        anna = await add_user(node, "anna", "author", "etl_*")
        writes = {"etl_pay/day={{ tick.date }}": "a", "hr_pay/day={{ tick.date }}": "b"}
        await admin.apply(using("hr_main", writes=writes))
        assert "own partitions" in (await admin.send("POST", "/workflows", reading("etl_pay"))).text
        assert (await anna.send("POST", "/workflows", reading("etl_pay"))).is_success
        assert (await anna.send("POST", "/workflows", reading("hr_pay"))).status_code == 403

    play(tmp_path, scenario)
