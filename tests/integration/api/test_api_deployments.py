"""Who may deploy and read code, and what the audit log shows."""

import difflib
import io
import zipfile

import pytest

from grampus.api.deployments.differences import text_diff
from grampus.ids import content_hash
from grampus.ledger.runs.queries.queries import RunQueries
from tests.integration.api_node import play
from tests.integration.api_team import add_user, one_task, upgrade


async def item(by, name, code):
    with zipfile.ZipFile(buffer := io.BytesIO(), "w") as archive:
        archive.writestr(zipfile.ZipInfo("job.py"), code)
        archive.writestr(zipfile.ZipInfo("logo.png"), b"\0" + code.encode())
    await by.do("PUT", f"/bundles/{(hash := content_hash(buffer.getvalue()))}", buffer.getvalue())
    env = {"DB": f"postgres://app:secret{len(code)}@db/shop"}
    definition = one_task(name, {"type": "shell", "command": "python job.py"}, env=env)
    return {"definition": definition | {"bundle": hash}, "file": "job.py"}


def test_an_author_deploys_within_a_pattern_and_only_authors_read_code(tmp_path):
    async def scenario(node):
        root = await upgrade(node)
        ci = await add_user(node, "ci", "author", "etl_*")
        other = await add_user(node, "hr", "author", "hr_*")
        viewer = await add_user(node, "eye", "viewer", "*")
        items = [await item(ci, name, "one\n") for name in ("etl_a", "etl_b")]
        await ci.do("POST", "/deployments", {"source": "shop", "items": items})
        body = {"source": "shop", "prune": True, "items": [await item(ci, "etl_a", "three\n")]}
        await ci.do("POST", "/deployments:plan", body)
        await ci.do("POST", "/deployments", body)
        rows = [x for x in (await root.get("/audit"))["items"] if x["who"] == "ci"]
        assert [x["target"] for x in rows].count("etl_a") == 2
        assert {(x["operation"], x["target"], x["count"]) for x in rows} == {
            ("deploy", "source shop", 2), ("deploy", "etl_a", 1), ("deploy", "etl_b", 1),
            ("deploy", "etl_b (workflow pruned)", 1),
        }  # fmt: skip

        body |= {"items": [await item(other, "hr_a", "")], "confirmed": True}
        for path in ("/deployments", "/deployments:plan"):
            refused = await other.send("POST", path, body)
            assert (refused.status_code, "etl_a" in refused.text) == (409, False)
        assert (await other.get("/sources/shop"))["members"] == []
        assert (await other.get("/sources/shop"))["is_guarded"] is True  # For clients of 0.8.

        diff = await ci.get("/workflows/etl_a/diff")
        assert [(x["diff"], x["note"]) for x in diff["files"]] == [
            ("@@ -1 +1 @@\n-one\n+three\n", ""), ("", "binary"),
        ]  # fmt: skip
        assert (await ci.get("/workflows/etl_a/files"))["main"] == "job.py"
        assert (await ci.get("/workflows/etl_a/file?path=job.py&version=1"))["text"] == "one\n"
        assert (await viewer.get("/workflows/etl_a/diff"))["code"] == "forbidden"
        for path in ("diff", "diff?to=1", "definition"):
            assert "secret" not in str(await viewer.get(f"/workflows/etl_a/{path}"))

        refused = await other.send("POST", "/sources/shop/rollback", {"after": 2})
        assert (refused.status_code, "etl_a" in refused.text) == (409, False)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(RunQueries, "workflow", lambda queries, name, version: None)
            refused = await ci.send("POST", "/sources/shop/rollback", {"after": 2})
        assert "version 1 of etl_a is no longer stored" in refused.text
        await ci.do("POST", "/sources/shop/rollback", {"after": 2})
        assert (await ci.get("/workflows/etl_a/file?path=job.py"))["text"] == "one\n"

    play(tmp_path, scenario)


def test_a_diff_has_the_line_numbers_of_the_whole_file():
    lines = [f"{n}\n" for n in range(1, 10_000)]
    new = "".join([*lines[:4999], "x\n", *lines[5000:]])
    assert text_diff("".join(lines), new).startswith("@@ -4997,7 +4997,7 @@\n 4997\n")


@pytest.mark.parametrize(
    ("old", "new"), [("", "ab"), ("a", ""), ("ab", "ab"), ("abcdefghijklmno", "xbcdefghijklno")]
)
def test_a_diff_is_a_unified_diff(old, new):
    old, new = ([f"{line}\n" for line in text] for text in (old, new))
    expected = list(difflib.unified_diff(old, new))[2:]
    assert text_diff("".join(old), "".join(new)) == "".join(expected)


def test_a_diff_of_lines_that_repeat_gives_up_and_is_still_right(monkeypatch):
    calls, find = [], difflib.SequenceMatcher.find_longest_match
    monkeypatch.setattr(
        difflib.SequenceMatcher, "find_longest_match", lambda *a: calls.append(a) or find(*a)
    )
    old = "".join(f"{n % 100}\nx\n" for n in range(1_500))
    new = "".join(f"{n % 100}\n" for n in range(3_000))
    lines = text_diff(old, new).splitlines(keepends=True)
    assert len(calls) < 100
    assert "".join(line[1:] for line in lines if line[0] in " -") == old
    assert "".join(line[1:] for line in lines if line[0] in " +") == new
