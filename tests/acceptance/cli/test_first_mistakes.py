"""A beginner's mistakes get their cause and their fix, on a real node."""

import pytest

from tests.support.processes.node import Ground

SHOP = """
workflow: shop
on_failure: continue
tasks:
  load: {shell: echo row > data/rows, writes: {shop: data}}
  forgets: {shell: cat data/rows, after: load}
  mistypes: {shell: cat data/row, reads: {shop: data}, after: load}
  unrelated: {shell: cat metadata/rows}
  killed: {shell: "echo 'Error: an old one' >&2; kill -9 $$"}
"""
RENT = "service: rent\nshell: exec python -m http.server --bind 127.0.0.1 $PORT\n"


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("mistakes"))
    with ground.up():
        yield ground


def test_a_failure_gets_only_the_explanation_that_fits(ground):
    said = ground.cli("run", "start", str(ground.write("shop.yaml", SHOP)), "--wait").stderr
    assert "forgets needs `reads: {shop: data}`" in said
    assert said.count("hint:") == 1
    assert "ended by SIGKILL\n" in said


def test_an_option_that_is_a_choice_of_another_is_suggested(ground):
    assert "--only outdated" in ground.cli("backfill", "start", "shop", "--outdated").stderr
    assert "--output" in ground.cli("backfill", "start", "shop", "--outpu").stderr


def test_a_quoted_number_of_retries_is_explained(ground):
    file = ground.write("quoted.yaml", 'workflow: q\ntasks: {a: {shell: ls, retry: "2"}}')
    assert "without quotes: 2" in ground.cli("run", "start", str(file)).stderr


def test_members_says_where_a_grampus_service_is(ground, caplog):
    with ground.client() as client:
        client.apply(ground.write("rent.yaml", RENT))
        client.kv.members("/grampus/services/rent/").wait()
        client.kv.members("other")
        assert "nothing has registered" not in caplog.text
        client.kv.members("rent")
        assert 'members("/grampus/services/rent/")' in caplog.text


def test_a_service_that_listens_on_all_addresses_is_rejected(ground):
    def apply(options="", more=""):
        text = f"service: wide\nshell: exec python -m http.server $PORT {options}\n{more}"
        done = ground.cli("service", "apply", str(ground.write("wide.yaml", text)), "--wait")
        return done.returncode, done.stderr

    code, said = apply()
    assert (code, "`exposed: true`" in said, "wide is stopped" in said) == (1, True, True), said
    assert apply("--bind 127.0.0.1")[0] == 0
    code, said = apply()
    assert (code, "revision 2 serves all requests" in said) == (1, True), said
    code, said = apply(more="exposed: true\n")
    assert (code, "note:" in said) == (0, False), said
    assert ground.cli("service", "delete", "wide", "--yes").returncode == 0
