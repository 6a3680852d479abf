"""The server of an `http` task gets the values that its URL or form names."""

from urllib.parse import parse_qsl, unquote

import pytest

from grampus.domain.workflow import Http
from grampus.tasks.failure import TaskFailure
from grampus.tasks.http.answer import decode_body, has_text
from grampus.tasks.http.request import build_request

FORM = {"content-type": "application/x-www-form-urlencoded; charset=utf-8"}
VALUES = ["R&D", "C# jobs", "2027-01-04T06:00:00+01:00", "a=b?c/d", "100%", "ann@x.org", "é ü", ""]
SPELLINGS = [
    "{{ params.x }}",
    "{{ params.x | string }}",
    "{{ params.x | urlencode }}",
    "{% if true %}{{ params.x }}{% endif %}",
    "{% for each in [params.x] %}{{ each }}{% endfor %}",
]


def request(url, x, **options):
    scope = {"params": {"x": x}, "connections": {"api": {"url": "https://h/v1?key=k"}}}
    return build_request(Http(url, **options), scope)


def pairs(query):
    return parse_qsl(query.decode(), keep_blank_values=True)


@pytest.mark.parametrize("spelling", SPELLINGS)
def test_a_value_in_a_query_or_a_form_arrives_as_it_is(spelling):
    text = f"tag={spelling}&dry_run=true"
    for value in VALUES:
        expected = [("tag", value), ("dry_run", "true")]
        sent = request(f"https://h/s?{text}", value, body=text, headers=FORM)
        assert pairs(sent.url.query) == pairs(sent.content) == expected
        below = request(f"s?{text}", value, connection="api")
        assert pairs(below.url.query) == [*expected, ("key", "k")]


@pytest.mark.parametrize("value", ["C# jobs", "100%", "a/b.csv", "R&D", "é"])
def test_a_value_in_a_path_arrives_as_it_is(value):
    for sent, base in (
        (request("https://h/f/{{ params.x }}/meta", value), ""),
        (request("/f/{{ params.x }}/meta", value, connection="api"), "/v1"),
    ):
        assert unquote(sent.url.raw_path.decode().partition("?")[0]) == f"{base}/f/{value}/meta"


@pytest.mark.parametrize(
    ("url", "value", "sent"),
    [
        ("{{ params.x }}", " https://h/a%20b?c=d&e=f\n", "https://h/a%20b?c=d&e=f"),
        ("{{ params.x }}/b", "https://h/a", "https://h/a/b"),
        ("https://{{ params.x }}/b", "h:8443", "https://h:8443/b"),
        ("https://h{{ params.x }}", "/items?page=2", "https://h/items?page=2"),
        ("https://h/bot{{ params.x }}/send", "12:ab", "https://h/bot12:ab/send"),
        ("https://h/?{{ params.x | raw }}", "a=1&b=%20", "https://h/?a=1&b=%20"),
        ("https://h/?{{ params.x | urlencode }}", {"a": "1&2"}, "https://h/?a=1%262"),
        ("https://h/?a={{ params.x | urlencode }}", "%20", "https://h/?a=%2520"),
        ("https://h/?a={{ params.x }}\n", "b\n", "https://h/?a=b"),
        ("https://h/?{{ params.x }}=1", "a b", "https://h/?a%20b=1"),
    ],
)
def test_a_part_of_a_url_stays_one(url, value, sent):
    assert str(request(url, value).url) == sent


def test_a_password_may_have_any_character():
    sent = request("https://ann:{{ params.x }}@h/", "p/w#@:")
    assert str(sent.url) == "https://h/"
    assert ("Authorization", "Basic YW5uOnAvdyNAOg==") in sent.headers


@pytest.mark.parametrize(
    ("url", "value"),
    [
        ("https://h/?a={{ params.x }}", "hidden%20value"),
        ("https://h/f/{{ params.x }}", "hidden%20value"),
        ("https://h/?{{ params.x }}", "hidden=1"),
        ("https://h/?a=1&{{ params.x }}", "hidden&b"),
        ("https://h/{{ params.x }}", "hidden?page=2"),
        ("https://h/public/{{ params.x }}", "../hidden"),
    ],
)
def test_a_value_that_could_mean_two_things_is_not_sent(url, value):
    with pytest.raises(TaskFailure, match=r"Add `\| raw`") as failure:
        request(url, value)
    assert "hidden" not in str(failure.value)


def test_only_a_form_is_encoded_and_a_whole_one_is_sent_as_it_is():
    assert request("https://h/", "R&D", body="team={{ params.x }}").content == b"team=R&D"
    whole = request("https://h/", "a=1&b=%20", body="{{ params.x }}", headers=FORM)
    assert whole.content == b"a=1&b=%20"


def test_a_text_is_found_in_json_that_escapes_it():
    body = rb'{"status": "\u00e9chec \ud83d\ude00", "path": "a\/b", "kept": "\\u0041"}'
    for text in ("échec 😀", "a/b", r"\u00e9chec"):
        assert has_text(body, "application/json", text)
    assert not has_text(body, "application/json", "A")


def test_latin_1_is_read_as_browsers_read_it():
    assert decode_body(b"\x80 \x93a\x94", "text/plain; charset=ISO-8859-1") == ("€ “a”", None)
    assert decode_body(b"\xe9\x81", "text/plain; charset=ISO-8859-1") == ("é\x81", None)
