"""Decides what to send to an OpenID Connect provider, and what its claims say about a person.

A *flow* is one attempt to log in. It is a signed text, which the page keeps in the storage of its
origin. State, nonce and PKCE verifier are derived from it with a key that all servers have. So
any server can finish a flow, none stores anything, and only the browser that began it can use the
provider's code. Times and random bytes are arguments. This module does no I/O.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import re
import unicodedata
from collections.abc import Mapping
from typing import Any
from urllib.parse import quote, urlencode, urlsplit

import msgspec
from msgspec import Struct

from grampus.domain.secrets.provider import DISCOVERY, is_protected
from grampus.errors import Unauthorized

FLOW_LIFE_MS = 600_000
#: By how many seconds the clocks of provider and server may differ.
CLOCK_SKEW_S = 120
#: Claims from which the name of a new user is taken, unless the connection names one.
NAME_CLAIMS = ("preferred_username", "email", "name")
_SUBJECT = re.compile(r"[^\x00-\x1f]{1,255}")
_GOOGLE = "https://accounts.google.com"
ENTRA_HOSTS = (
    "login.microsoftonline.com", "login.microsoftonline.us", "login.partner.microsoftonline.cn",
    "sts.windows.net",
)  # fmt: skip

Claims = Mapping[str, Any]


class Discovery(Struct, frozen=True):
    """The parts of a provider's description that a login needs."""

    issuer: str
    authorization_endpoint: str
    token_endpoint: str
    jwks_uri: str
    userinfo_endpoint: str | None = None
    scopes_supported: tuple[str, ...] | None = None
    token_endpoint_auth_methods_supported: tuple[str, ...] | None = None


class Flow(Struct, frozen=True):
    text: str
    state: str
    nonce: str
    verifier: str


class Identity(Struct, frozen=True):
    """A person, as the provider knows them. Only issuer and subject identify them."""

    issuer: str
    subject: str
    #: What the provider calls them; "" if it doesn't say.
    name: str
    groups: tuple[str, ...]
    #: The name with its domain, for when `name` is taken; "" if the provider sends none.
    address: str = ""


def make_flow(key: bytes, now: int, random: bytes) -> Flow:
    return _flow(key, f"{_text(random)}.{now + FLOW_LIFE_MS}")


def read_flow(key: bytes, text: str, state: str, now: int) -> Flow:
    """Returns the flow for which the provider has sent `state`. Raises Unauthorized."""
    content = text.rpartition(".")[0]
    flow = _flow(key, content)
    if not (_is_same(flow.text, text) and _is_same(flow.state, state)):
        raise Unauthorized("this login was not started in this browser: log in again")
    if int(content.rpartition(".")[2]) <= now:
        raise Unauthorized(f"the login took more than {FLOW_LIFE_MS // 60_000} minutes: try again")
    return flow


def _flow(key: bytes, content: str) -> Flow:
    mac, state, nonce, verifier = (
        _text(hmac.digest(key, _bytes(f"{purpose} {content}"), "sha256"))
        for purpose in ("flow", "state", "nonce", "verifier")
    )
    return Flow(f"{content}.{mac}", state, nonce, verifier)


def discovery_url(issuer: str, client: str) -> str:
    """Returns the address of the provider's description. An application in Entra ID can have
    signing keys of its own, and only the description for that application leads to them."""
    is_entra = urlsplit(issuer).hostname in ENTRA_HOSTS
    return issuer + DISCOVERY + (f"?{urlencode({'appid': client})}" if is_entra else "")


def read_discovery(document: bytes, issuer: str) -> Discovery:
    """Returns the description of the provider `issuer`. Raises ValueError with the reason."""
    try:
        found = msgspec.json.decode(document, type=Discovery)
    except (msgspec.DecodeError, RecursionError) as error:
        raise ValueError(f"its description is not that of an OpenID provider ({error})") from None
    # Some issuers end with a slash, and people type them without it.
    if found.issuer.rstrip("/") != issuer.rstrip("/"):
        raise ValueError(_explain_other_issuer(found.issuer[:200], issuer))
    urls = found.authorization_endpoint, found.token_endpoint, found.jwks_uri
    for url in (*urls, *filter(None, [found.userinfo_endpoint])):
        if not is_protected(url):
            raise ValueError(f"it names the address {url[:200]}, which doesn't use HTTPS")
    return found


def _explain_other_issuer(own: str, given: str) -> str:
    """Advises the provider's own name only where a login would work with it."""
    advice = "use that as the issuer"
    if "{tenantid}" in own:
        return "this issuer stands for all tenants: put your tenant's ID in it"
    if own.startswith("https://sts.windows.net/"):
        advice = "that is version 1 of Entra ID. Add /v2.0 to the issuer"
    elif not is_protected(own):
        advice = "set its public HTTPS address there, or let its proxy send X-Forwarded-Proto"
    elif given.startswith(own.rstrip("/") + "/application/o/"):
        advice = "in authentik, choose the issuer mode in which each provider has its own issuer"
    return f"it calls itself {own}: {advice}"


def authorization_url(
    provider: Discovery, fields: Mapping[str, str], flow: Flow, redirect: str
) -> str:
    """Returns the provider's login page. `fields` are those of the connection."""
    scopes = fields.get("scopes", "").replace(",", " ").split()
    if not scopes:
        # Dex and Okta send groups only for this scope. Providers that don't know it refuse it.
        known = provider.scopes_supported or ()
        scopes = ["profile", "email", *(["groups"] if "groups" in known else [])]
    query = {
        "response_type": "code",
        "client_id": fields["client"],
        "redirect_uri": redirect,
        "scope": " ".join(dict.fromkeys(["openid", *scopes])),
        "state": flow.state,
        "nonce": flow.nonce,
        "code_challenge": _text(hashlib.sha256(flow.verifier.encode()).digest()),
        "code_challenge_method": "S256",
    }
    endpoint = provider.authorization_endpoint
    return f"{endpoint}{'&' if '?' in endpoint else '?'}{urlencode(query, quote_via=quote)}"


def client_methods(provider: Discovery, fields: Mapping[str, str]) -> list[str]:
    """Returns the ways to send the client secret, in the order in which to try them. A description
    lists the ways of all clients, and some providers allow each client only one."""
    if not fields.get("secret"):
        return ["none"]
    methods = ["client_secret_basic", "client_secret_post"]
    # Providers disagree on whether special characters are encoded in the header.
    if any(quote(fields[name], safe="") != fields[name] for name in ("client", "secret")):
        methods.reverse()
    listed = provider.token_endpoint_auth_methods_supported or ()
    return [each for each in methods if each in listed] or methods


def check_claims(claims: Claims, issuer: str, client: str, nonce: str, now: int) -> None:
    """Raises Unauthorized unless an ID token with these claims is meant for this login."""
    audience = claims.get("aud")
    audiences = audience if isinstance(audience, list) else [audience]
    expiry, start, subject = claims.get("exp"), claims.get("nbf", 0), claims.get("sub")
    issuers = [issuer, *([_GOOGLE.removeprefix("https://")] if issuer == _GOOGLE else [])]
    clocks = "compare the clocks of the provider and of this server"
    if claims.get("iss") not in issuers:
        why = "comes from another issuer (iss)"
    elif client not in audiences or claims.get("azp", client) != client:
        why = "is meant for another client (aud, azp)"
    elif not isinstance(expiry, int | float) or not now / 1000 - CLOCK_SKEW_S < expiry:
        why = f"has expired (exp): {clocks}"
    elif not isinstance(start, int | float) or not start <= now / 1000 + CLOCK_SKEW_S:
        why = f"is not valid yet (nbf): {clocks}"
    elif not _is_same(str(claims.get("nonce")), nonce):
        why = "belongs to another login (nonce)"
    elif not (isinstance(subject, str) and _SUBJECT.fullmatch(subject)):
        why = "doesn't say who you are (sub)"
    else:
        return
    raise Unauthorized(f"the provider's ID token {why}")


def needs_userinfo(claims: Claims, fields: Mapping[str, str]) -> bool:
    """Returns True if an ID token lacks the groups or the name, which may be in the userinfo."""
    wanted = fields.get("groups_claim", "groups"), fields.get("name_claim", NAME_CLAIMS[0])
    return any(_claim(claims, name) is None for name in wanted)


def is_sufficient(claims: Claims, fields: Mapping[str, str]) -> bool:
    """Returns True if userinfo may fail, because the ID token has a name and all groups that the
    provider would send. Entra ID's userinfo never has groups."""
    has_groups = _claim(claims, fields.get("groups_claim", "groups")) is not None
    is_entra = urlsplit(claims["iss"]).hostname in ENTRA_HOSTS
    return (has_groups or is_entra) and bool(_name(claims, fields))


def read_identity(claims: Claims, issuer: str, fields: Mapping[str, str]) -> Identity:
    """Returns the person whom checked claims describe. Raises Unauthorized."""
    claim = fields.get("groups_claim", "groups")
    found = _claim(claims, claim)
    elsewhere = claims.get("_claim_names")
    is_left_out = isinstance(elsewhere, dict) and claim in elsewhere
    if found is None and (is_left_out or (claim == "groups" and claims.get("hasgroups"))):
        raise Unauthorized(
            "you are in so many groups that the provider has left them out. An admin can make it"
            " send only the groups that are assigned to this application"
        )
    # A single group may come without a list, and Zitadel sends roles as the keys of an object.
    groups = [found] if isinstance(found, str) else [] if found is None else found
    if not isinstance(groups, list | dict) or any(type(g) not in (str, int) for g in groups):
        raise Unauthorized(
            f"the claim `{claim}` is not a list of names. An admin can choose another one with"
            " --groups-claim"
        )
    return Identity(
        issuer,
        claims["sub"],
        _name(claims, fields),
        tuple(sorted({str(each) for each in groups if each != ""})),
        _address(claims, fields),
    )


def _given_names(claims: Claims, fields: Mapping[str, str]) -> list[str]:
    wanted = [fields["name_claim"]] if "name_claim" in fields else NAME_CLAIMS
    return [name for each in wanted if isinstance(name := _claim(claims, each), str)]


def _name(claims: Claims, fields: Mapping[str, str]) -> str:
    return next(filter(None, map(plain_name, _given_names(claims, fields))), "")


def _address(claims: Claims, fields: Mapping[str, str]) -> str:
    """Returns `zoe@example.org` for `Zoë@example.org`, and `zoe@corp` for `CORP\\zoe`."""
    for name in _given_names(claims, fields):
        domain = plain_name(name.partition("@")[2] or name.rpartition("\\")[0])
        if domain and plain_name(name):
            return f"{plain_name(name)}@{domain}"
    return ""


def plain_name(name: str) -> str:
    """Returns `zoe.berg` for `Zoë Berg`, `zoe.berg@example.org` and `CORP\\zoe.berg`."""
    local = name.partition("@")[0].rpartition("\\")[2]
    letters = unicodedata.normalize("NFKD", local.casefold())
    plain = "".join(each for each in letters if not unicodedata.combining(each))
    return re.sub(r"[^a-z0-9_.-]+", ".", plain).strip("._-")


def _claim(claims: Claims, name: str) -> Any:
    """Returns a claim, or None. `realm_access.roles` also means `roles` within `realm_access`."""
    if name in claims:
        return claims[name]
    found: Any = claims
    for part in name.split("."):
        found = found.get(part) if isinstance(found, Mapping) else None
    return found


def _is_same(one: str, other: str) -> bool:
    return hmac.compare_digest(_bytes(one), _bytes(other))


def _bytes(text: str) -> bytes:
    return text.encode("utf-8", "surrogatepass")


def _text(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()
