"""Tests the OpenID Connect client with what real providers do, and with what they must not."""

# ruff: noqa: E501
from __future__ import annotations

import asyncio
import base64
import json
import ssl
from contextlib import nullcontext

import pytest
from joserfc import jwk

from grampus.api.logins import provider as module
from grampus.api.logins.provider import Provider
from grampus.api.logins.signatures import read_signed
from grampus.auth import oidc
from grampus.clock import SystemClock
from grampus.errors import Overloaded, ServerUnreachable, Unauthorized
from grampus.rpc.tls_folder import TlsFolder
from tests.integration.tls_nodes import CLUSTER, now
from tests.support.fakes.identity_provider import CLIENT, SECRET, new_key, providing

BACK = "https://grampus.example.org/sso/callback"
FLOW = oidc.make_flow(b"key", 0, b"random")


@pytest.fixture
def idp(monkeypatch):
    # Loading the authorities of the system takes longer than a login.
    monkeypatch.setattr(module, "authorities", lambda env: ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
    with providing() as provider:
        yield provider


async def attempt(client, idp):
    back = idp.approve(await client.login_page(FLOW, BACK))
    return await client.identify(FLOW, back["code"], BACK)


def log_in(idp, **fields):
    return asyncio.run(attempt(Provider(idp.fields(**fields), SystemClock()), idp))


def test_a_login_gives_issuer_subject_name_and_groups(idp):
    assert log_in(idp) == oidc.Identity(idp.issuer, "4711", "anna", ("/data/etl",))
    assert idp.asked["scope"] == "openid profile email"
    assert FLOW.verifier not in str(idp.asked)
    idp.description = {"scopes_supported": ["openid", "groups"]}
    log_in(idp)
    assert idp.asked["scope"] == "openid profile email groups"
    log_in(idp, scopes="email,roles openid")
    assert idp.asked["scope"] == "openid email roles"


@pytest.mark.parametrize("own", ["", "/"])
@pytest.mark.parametrize("typed", ["", "/", "/.well-known/openid-configuration"])
def test_the_issuer_is_as_the_provider_spells_it(idp, own, typed):
    url, idp.issuer = idp.issuer + typed, idp.issuer + own
    assert log_in(idp, url=url).issuer == idp.issuer


@pytest.mark.parametrize(
    ("claims", "userinfo", "fields", "name", "groups"),
    [
        ({"email": "Anna.B@example.org", "hd": "x.org"}, {}, {"groups_claim": "hd"}, "anna.b", ("x.org",)),
        ({"name": "Zoë Berg", "groups": "CN=a,DC=b"}, {}, {}, "zoe.berg", ("CN=a,DC=b",)),
        ({"name": "A"}, {"preferred_username": "CORP\\bo", "groups": ["b", 7]}, {}, "bo", ("7", "b")),
        ({"groups": []}, {"groups": ["other"]}, {}, "", ()),
        ({"r": {"roles": ["a"]}, "upn": "c@d"}, {}, {"groups_claim": "r.roles", "name_claim": "upn"}, "c", ("a",)),
        ({"https://x.org/g": {"a": {}}}, {}, {"groups_claim": "https://x.org/g"}, "", ("a",)),
    ],
)  # fmt: skip
def test_name_and_groups_in_the_forms_of_real_providers(
    idp, claims, userinfo, fields, name, groups
):
    idp.claims, idp.userinfo = {"sub": "1", **claims}, userinfo
    person = log_in(idp, **fields)
    assert (person.name, person.groups) == (name, groups)


@pytest.mark.parametrize(
    ("claims", "why"),
    [
        ({"iss": "https://other.example.org"}, "another issuer"),
        ({"aud": "other"}, "another client"),
        ({"aud": f"not-{CLIENT}"}, "another client"),
        ({"aud": [CLIENT, "other"], "azp": "other"}, "another client"),
        ({"exp": 1}, "has expired"),
        ({"exp": None}, "has expired"),
        ({"nbf": 2**40}, "not valid yet"),
        ({"nonce": "other"}, "another login"),
        ({"sub": ""}, "who you are"),
        ({"groups": [{"id": 1}]}, "not a list of names"),
        ({"groups": None, "_claim_names": {"groups": "src1"}}, "so many groups"),
    ],
)
def test_an_id_token_that_is_not_for_this_login_is_refused(idp, claims, why):
    idp.claims |= claims
    with pytest.raises(Unauthorized, match=why):
        log_in(idp)


def test_userinfo_is_about_the_same_person_or_missing(idp):
    del idp.claims["groups"]
    idp.userinfo = {"sub": "other", "groups": ["admins"]}
    with pytest.raises(Unauthorized, match="another person"):
        log_in(idp)
    idp.faults["userinfo"] = 401
    assert log_in(idp).groups == ()


def test_userinfo_may_fail_if_the_id_token_has_groups_and_a_name(idp):
    idp.claims, idp.faults = {"sub": "1", "email": "bo@x.org", "groups": ["a"]}, {"userinfo": 429}
    assert log_in(idp) == oidc.Identity(idp.issuer, "1", "bo", ("a",), "bo@x.org")
    with pytest.raises(ServerUnreachable, match="HTTP 429"):
        log_in(idp, name_claim="upn")


@pytest.mark.parametrize("status", [429, 503])
def test_a_login_without_groups_survives_an_outage_of_entra_userinfo(idp, monkeypatch, status):
    del idp.claims["groups"]
    idp.faults["userinfo"] = status
    with pytest.raises(ServerUnreachable):
        log_in(idp)
    monkeypatch.setattr(oidc, "ENTRA_HOSTS", ("127.0.0.1",))
    assert log_in(idp).groups == log_in(idp, groups_claim="roles").groups == ()


def test_only_entra_id_is_asked_for_the_description_of_the_application(idp, monkeypatch):
    log_in(idp)
    monkeypatch.setattr(oidc, "ENTRA_HOSTS", ("127.0.0.1",))
    log_in(idp)
    queries = [path.partition("?")[2] for path in idp.requests if "well-known" in path]
    assert queries == ["", f"appid={CLIENT}"]


def test_the_shared_issuer_of_authentik_is_explained(idp):
    idp.issuer = f"{idp.url}/"
    with pytest.raises(ServerUnreachable, match="issuer mode"):
        log_in(idp, url=f"{idp.url}/application/o/grampus/")


def test_a_published_key_may_have_empty_fields_and_padding_but_no_other_use(idp):
    padded = idp.key.as_dict()["x"] + "="
    idp.key_fields = {"alg": None, "x5c": None, "x5u": "", "key_ops": [], "x": padded}
    assert log_in(idp).name == "anna"
    idp.key_fields["use"] = "enc"
    with pytest.raises(Unauthorized, match="none of the provider's published keys"):
        log_in(idp)


def test_keys_can_be_rotated_and_only_published_ones_count(idp):
    async def scenario():
        client, first = Provider(idp.fields(), SystemClock()), idp.key
        await attempt(client, idp)
        idp.key, idp.algorithm = jwk.RSAKey.generate_key(2048, {"kid": "two"}), "RS256"
        idp.published = [first, idp.key]
        await attempt(client, idp)
        idp.header = {"kid": None, "x5c": ["A" * 2000]}
        await attempt(client, idp)
        idp.header, idp.algorithm, idp.published = {}, "ES256", [new_key("one")]
        idp.key = first
        with pytest.raises(Unauthorized, match="none of the provider's published keys"):
            await attempt(client, idp)

    asyncio.run(scenario())


def test_a_token_needs_the_signature_of_a_private_key(idp):
    idp.key, idp.algorithm = jwk.OctKey.import_key(SECRET * 2), "HS256"
    with pytest.raises(Unauthorized, match="signs ID tokens with HS256"):
        log_in(idp)
    parts = [json.dumps(each).encode() for each in ({"alg": "none"}, {"sub": "1"})]
    unsigned = "".join(base64.urlsafe_b64encode(each).decode().rstrip("=") + "." for each in parts)
    for token, why in [(unsigned, "with none"), ("a.b.c.d.e", "encrypts"), ("ä", "malformed")]:
        with pytest.raises(Unauthorized, match=why):
            read_signed(token, [new_key("one").as_dict()])


@pytest.mark.parametrize(
    ("secret", "method"),
    [
        (SECRET, "basic"),
        (SECRET, "post"),
        ("a+b:c%/=", "basic"),
        ("a+b:c%/=", "post"),
        ("", "post"),
    ],
)
def test_the_client_secret_is_sent_in_the_way_that_the_provider_takes(idp, secret, method):
    idp.secret, idp.methods = secret, {method}
    assert log_in(idp).name == "anna"


def test_a_wrong_secret_and_a_used_code_say_what_to_do(idp):
    with pytest.raises(ServerUnreachable, match="refuses the client ID or its secret") as caught:
        log_in(idp, secret="mistyped")
    assert "mistyped" not in str(caught.value)
    with pytest.raises(Unauthorized, match="invalid_grant: Code not valid"):
        asyncio.run(Provider(idp.fields(), SystemClock()).identify(FLOW, "used", BACK))


@pytest.mark.parametrize(
    ("description", "why"),
    [
        ({"issuer": "https://id.example.org"}, "calls itself https://id.example.org"),
        ({"issuer": "https://id.example.org/{tenantid}/v2.0"}, "all tenants"),
        ({"issuer": "https://sts.windows.net/1234/"}, "Add /v2.0"),
        ({"issuer": "http://id.example.org"}, "X-Forwarded-Proto"),
        ({"authorization_endpoint": "http://id.example.org/authorize"}, "doesn't use HTTPS"),
        ({"authorization_endpoint": "javascript:alert(1)"}, "doesn't use HTTPS"),
        ({"jwks_uri": None}, "not that of an OpenID provider"),
        ({"more": "x" * module.MAX_ANSWER_BYTES}, "more than"),
    ],
)
def test_a_description_that_cannot_be_trusted_is_refused(idp, description, why):
    idp.description = description
    with pytest.raises(ServerUnreachable, match=why):
        log_in(idp)


@pytest.mark.parametrize("path", ["openid-configuration", "token", "keys", "userinfo"])
def test_each_request_to_a_provider_that_fails_gets_a_clear_answer(idp, path):
    del idp.claims["groups"]
    idp.faults[path] = 502
    with pytest.raises(ServerUnreachable, match=r"single sign-on at .*HTTP 502"):
        log_in(idp)


def test_logins_at_a_provider_that_hangs_or_is_down_end_and_are_limited(idp, monkeypatch):
    monkeypatch.setattr(module, "TIMEOUT_S", 0.2)
    idp.faults["openid-configuration"] = "hang"

    async def scenario():
        client = Provider(idp.fields(), SystemClock())
        many = [attempt(client, idp) for _ in range(module.MAX_WAITING + 1)]
        *waiting, last = await asyncio.gather(*many, return_exceptions=True)
        assert all("has not responded" in str(each) for each in waiting)
        assert isinstance(last, Overloaded)
        monkeypatch.setattr(module, "TIMEOUT_S", 10)
        idp.faults.clear()
        await attempt(client, idp)

    asyncio.run(scenario())
    idp.close()
    with pytest.raises(ServerUnreachable, match="cannot be reached"):
        log_in(idp)


def test_a_private_certificate_authority_has_to_be_given(tmp_path):
    folder = TlsFolder(tmp_path)
    folder.found(CLUSTER, "s1", ["127.0.0.1"], now())
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(folder.certificate, folder.key)
    with providing(tls) as idp:
        with pytest.raises(ServerUnreachable, match="--provider-ca"):
            log_in(idp)
        assert log_in(idp, ca=folder.authority().pem.decode()).name == "anna"


def test_an_id_token_with_as_many_groups_as_entra_id_sends_is_accepted(idp):
    idp.claims["groups"] = [f"{n:08}-1111-2222-3333-444444444444" for n in range(200)]
    assert len(log_in(idp).groups) == 200


@pytest.mark.parametrize(("ahead_s", "why"), [(100, ""), (-100, ""), (600, "nbf"), (-600, "exp")])
def test_the_clock_of_the_provider_may_differ_a_little(ahead_s, why):
    issued = 10_000 + ahead_s
    claims = {"iss": "i", "aud": "c", "nonce": "n", "sub": "1", "nbf": issued, "exp": issued + 60}
    with pytest.raises(Unauthorized, match=f"{why}.*clocks") if why else nullcontext():
        oidc.check_claims(claims, "i", "c", "n", 10_000_000)
