"""Who may use a dataset: in a definition, and through the API with each kind of credential."""

import base64

from grampus.datasets.compression import alias_of
from grampus.ids import content_hash
from grampus.ledger.datasets.commands import Reversal
from grampus.ledger.reservations.commands import ReserveGroups
from tests.integration.api_node import play, shell
from tests.integration.api_team import add_user, begin_task, dataset_version, upgrade

ROWS = bytes(range(256)) * 100


def using(name, option, dataset, **fields):
    definition = shell(name, **fields)
    definition["tasks"][0][option] = {dataset: "data"}
    return definition


async def status(by, method, path, body=None):
    return (await by.send(method, path, body)).status_code


def test_a_definition_needs_viewer_to_read_and_author_to_write_the_real_data(tmp_path):
    async def scenario(node):
        root = await upgrade(node)
        anna = await add_user(node, "anna", "author", "etl_*")
        await root.do("POST", "/grants", {"who": "anna", "role": "viewer", "pattern": "hr_*"})
        writer, job = using("etl_a", "writes", "hr_pay"), {"is_job": True}

        def calling(**fields):
            call = {"name": "c", "action": {"type": "workflow", "name": "etl_a", "call": True}}
            return {"name": "etl_b", "tasks": [call], **fields}

        for definition, callees, published, tried in [
            (using("etl_a", "reads", "hr_pay"), [], 200, 202),
            (using("etl_a", "reads", "other"), [], 403, 403),
            (using("etl_a", "writes", "other"), [], 403, 403),
            (using("etl_a", "writes", "etl_own"), [], 200, 202),
            (writer, [], 403, 202),
            (writer | job, [], 422, 403),
            (using("etl_a", "writes", "etl_own") | job, [], 422, 202),
            (calling(), [writer], None, 202),
            (calling(), [writer | job], None, 403),
            (calling(**job), [writer], None, 403),
        ]:
            body = {"definition": definition}
            if published:
                assert await status(anna, "POST", "/workflows", body) == published, body
            body |= {"callees": callees} if callees else {}
            assert await status(anna, "POST", "/runs:trial", body) == tried, body

        await node.proposer.propose(ReserveGroups(1, ("safe",), ("fin_*",), "root"))
        body = {"definition": using("etl_a", "reads", "fin_pay")}
        assert "stay in the reserved" in (await root.send("POST", "/workflows", body)).text

    play(tmp_path, scenario)


def test_knowing_a_hash_is_not_enough_and_an_index_must_be_true(tmp_path):
    async def scenario(node):
        root = await upgrade(node)
        anna = await add_user(node, "anna", "author", "etl_*")
        (pack,) = await root.put_dataset("hr_pay", ROWS)
        await anna.put_dataset("etl_own", b"x")
        body, blobs = dataset_version(ROWS)
        add = "POST", "/datasets/etl_own/versions"
        assert [each["name"] for each in (await anna.do("GET", "/datasets"))["items"]] == [
            "etl_own"
        ]
        assert await status(anna, "GET", f"/datasets/etl_own/parts/{pack}") == 404
        assert await status(anna, "GET", f"/datasets/etl_own/parts/{alias_of(pack)}") == 404
        assert await status(anna, *add, body) == 409
        missing = await anna.do("POST", "/datasets/etl_own/missing-parts", {"hashes": [pack]})
        assert missing == {"missing": [pack], "format": 2}

        await anna.do("PUT", f"/datasets/etl_own/parts/{pack}", blobs[pack])
        junk = {"root": base64.b64encode(b"junk").decode(), "hash": content_hash(b"junk")}
        short = base64.b64decode(body["root"]).replace(
            bytes.fromhex(alias_of(pack)), bytes.fromhex(alias_of(junk["hash"]))
        )
        await anna.do("PUT", f"/datasets/etl_own/parts/{junk['hash']}", b"junk")
        wrong_pack = {"root": base64.b64encode(short).decode(), "hash": content_hash(short)}
        for wrong in ({"size": 1}, {"files": 2}, {"hash": pack}, {"root": None}, junk, wrong_pack):
            assert await status(anna, *add, body | wrong) == 409, wrong
        assert await status(anna, *add, body | {"root": "?"}) == 400
        assert (await anna.do(*add, body))["version"] == 2

        await anna.do("DELETE", "/datasets/etl_own")
        audit = (await root.do("GET", "/audit"))["items"]
        done = {each["operation"] for each in audit if each["target"] == "etl_own"}
        assert done == {"addDatasetVersion", "deleteDataset"}

    play(tmp_path, scenario)


def test_a_trials_credential_reaches_only_its_branch_with_and_without_users(tmp_path):
    async def scenario(node):
        root = await upgrade(node)
        await root.put_dataset("etl_own", b"real")
        for has_users in (False, True):
            by = await add_user(node, "anna", "author", "etl_*") if has_users else root
            run = (await by.do("POST", "/runs:trial", {"definition": shell("etl_a")}))["id"]
            task = await begin_task(node, run)
            await task.do("POST", "/datasets/etl_own/versions/1/reads")
            (pack,) = await task.put_dataset("etl_own", ROWS)
            assert (await task.do("GET", "/datasets/etl_own"))["latest"]["trial"] == run
            assert await status(task, "GET", f"/datasets/etl_own/parts/{pack}") == 200
            assert await status(by, "GET", f"/datasets/etl_own/parts/{pack}") == 404
            assert await status(task, "DELETE", "/datasets/etl_own") == (403 if has_users else 401)
            (real,) = (await by.do("GET", "/datasets/etl_own"))["versions"]
            assert run in [each["run"] for each in real["readers"]]

    play(tmp_path, scenario)


def test_naming_a_trial_in_a_header_does_not_open_its_private_versions(tmp_path):
    async def scenario(node):
        root = await upgrade(node)
        await root.put_dataset("etl_own", b"real")
        anna = await add_user(node, "anna", "author", "etl_*")
        run = (await root.do("POST", "/runs:trial", {"definition": shell("hr_a")}))["id"]
        anna.headers = root.headers = {"Grampus-Run": run}
        assert (await anna.do("GET", "/datasets/etl_own"))["latest"]["version"] == 1
        (pack,) = await root.put_dataset("etl_own", ROWS)
        for path in ("", "/versions/2", f"/parts/{pack}"):
            assert await status(root, "GET", f"/datasets/etl_own{path}") == 200
            assert await status(anna, "GET", f"/datasets/etl_own{path}") == 403

    play(tmp_path, scenario)


def test_undoing_a_run_needs_the_author_role_on_each_of_its_datasets(tmp_path, monkeypatch):
    reversals = [Reversal("etl_own", 1, 0), Reversal("hr_pay", 1, 0)]
    monkeypatch.setattr("grampus.api.routes.datasets.undo.plan_undo", lambda *_: reversals)

    async def scenario(node):
        root = await upgrade(node)
        anna = await add_user(node, "anna", "author", "etl_*")
        for each in reversals:
            await root.put_dataset(each.name, b"rows")
        await anna.do("POST", "/workflows", {"definition": shell("etl_a")})
        await anna.do("POST", "/runs", {"workflow": "etl_a"})
        for role, expected, files in (("operator", 403, 1), ("author", 200, 0)):
            await root.do("POST", "/grants", {"who": "anna", "role": role, "pattern": "hr_*"})
            assert await status(anna, "POST", "/runs/last/undo-writes", {}) == expected
            assert (await anna.do("GET", "/datasets/etl_own"))["latest"]["files"] == files

    play(tmp_path, scenario)
