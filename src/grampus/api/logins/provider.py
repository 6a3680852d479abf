"""Talks to the OpenID Connect provider: reads its description, and trades a code for an identity.

Rule: an ID token counts only if this server has fetched it from the provider. The provider's keys
are read for each token, so a new key works at once and a withdrawn one doesn't. Anybody can cause
these requests, so their number, their time and the size of their answers are limited.
"""

from __future__ import annotations

import asyncio
import base64
import os
import ssl
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Any, NamedTuple
from urllib.parse import quote

import httpx
import msgspec

from grampus.api.logins.signatures import read_signed
from grampus.auth import oidc
from grampus.auth.oidc import Discovery, Flow, Identity
from grampus.clock import Clock
from grampus.domain.secrets.provider import CERTIFICATE, DISCOVERY
from grampus.errors import Overloaded, ServerUnreachable, Unauthorized
from grampus.tasks.failure import TaskFailure
from grampus.tasks.http.route import authorities, proxy_for

#: Time for all requests of one step of a login.
TIMEOUT_S = 10.0
#: How long the provider's description is kept.
KEEP_S = 60.0
#: Maximum number of logins that wait for the provider.
MAX_WAITING = 32
MAX_ANSWER_BYTES = 1 << 20
_HEADERS = {"User-Agent": "grampus", "Accept": "application/json", "Accept-Encoding": "identity"}


class _Answer(NamedTuple):
    status: int
    content: bytes

    @property
    def fields(self) -> dict[str, Any]:
        """The JSON object in the answer; empty if there is none."""
        try:
            return msgspec.json.decode(self.content, type=dict[str, Any])
        except (msgspec.DecodeError, RecursionError):
            return {}


class Provider:
    """The provider of one connection. Its methods raise Overloaded, and ServerUnreachable if the
    provider is down, hangs or is set up wrongly."""

    def __init__(self, fields: Mapping[str, str], clock: Clock) -> None:
        self.fields = fields
        self._clock = clock
        self._issuer = fields["url"].rstrip("/").removesuffix(DISCOVERY)
        self._tls: ssl.SSLContext | None = None
        self._discovery: Discovery | None = None
        self._kept_until = 0.0
        self._discovering = asyncio.Lock()
        self._waiting = 0

    async def login_page(self, flow: Flow, redirect: str) -> str:
        """Returns the address at which a person logs in, and is then sent to `redirect`."""
        async with self._limits():
            return oidc.authorization_url(await self._discover(), self.fields, flow, redirect)

    async def identify(self, flow: Flow, code: str, redirect: str) -> Identity:
        """Returns the person for whom the provider has issued `code`. Raises Unauthorized."""
        async with self._limits():
            provider = await self._discover()
            tokens = await self._redeem(provider, flow, code, redirect)
            published = await self._request("GET", provider.jwks_uri)
            if (
                not isinstance(keys := published.fields.get("keys", []), list)
                or published.status != 200
            ):
                raise self._trouble(f"its keys cannot be read (HTTP {published.status})")
            claims = read_signed(tokens["id_token"], keys)
            now = self._clock.now()
            oidc.check_claims(claims, provider.issuer, self.fields["client"], flow.nonce, now)
            access = tokens.get("access_token")
            if provider.userinfo_endpoint and access and oidc.needs_userinfo(claims, self.fields):
                try:
                    more = await self._userinfo(provider.userinfo_endpoint, str(access), keys)
                except ServerUnreachable:
                    if not oidc.is_sufficient(claims, self.fields):
                        raise
                    more = {}
                if more and more.get("sub") != claims["sub"]:
                    raise Unauthorized("the provider's userinfo is about another person (sub)")
                claims = more | {name: each for name, each in claims.items() if each is not None}
        return oidc.read_identity(claims, provider.issuer, self.fields)

    async def _discover(self) -> Discovery:
        async with self._discovering:
            now = asyncio.get_running_loop().time()
            if self._discovery is None or now >= self._kept_until:
                url = oidc.discovery_url(self._issuer, self.fields["client"])
                answer = await self._request("GET", url)
                if answer.status != 200:
                    given = "issuer and the client ID" if "?" in url else "issuer"
                    advice = f": check the {given}" if answer.status < 500 else ""
                    raise self._trouble(f"it returns HTTP {answer.status} at {DISCOVERY}{advice}")
                try:
                    self._discovery = oidc.read_discovery(answer.content, self._issuer)
                except ValueError as error:
                    raise self._trouble(str(error)) from None
                self._kept_until = now + KEEP_S
            return self._discovery

    async def _redeem(
        self, provider: Discovery, flow: Flow, code: str, redirect: str
    ) -> dict[str, Any]:
        """Returns the tokens for a code. They include `id_token`."""
        client, secret = self.fields["client"], self.fields.get("secret", "")
        for method in oidc.client_methods(provider, self.fields):
            form = {
                "grant_type": "authorization_code", "code": code, "redirect_uri": redirect,
                "code_verifier": flow.verifier,
            }  # fmt: skip
            authorization = ""
            if method == "client_secret_basic":
                pair = f"{quote(client, safe='')}:{quote(secret, safe='')}"
                authorization = f"Basic {base64.b64encode(pair.encode()).decode()}"
            else:
                form |= {"client_id": client} | ({"client_secret": secret} if secret else {})
            answer = await self._request("POST", provider.token_endpoint, authorization, form)
            said = answer.fields
            error = str(said.get("error", f"HTTP {answer.status}"))[:100]
            if answer.status != 401 and error not in ("invalid_client", "unauthorized_client"):
                break
        else:
            raise self._trouble(
                f"it refuses the client ID or its secret ({error}), which may have expired. An"
                " admin can store them again with `grampus connection put sso oidc`"
            )
        if answer.status == 200 and isinstance(said.get("id_token"), str):
            return said
        if answer.status == 200:
            raise self._trouble("it has sent no ID token: allow the scope `openid` for the client")
        if answer.status >= 500 or "error" not in said:
            raise self._trouble(f"it returns HTTP {answer.status} when asked for a token")
        why = f"{error}: {said['error_description']}" if "error_description" in said else error
        raise Unauthorized(f"the provider has refused the login ({why[:300]}): log in again")

    async def _userinfo(self, url: str, access_token: str, keys: list[Any]) -> dict[str, Any]:
        answer = await self._request("GET", url, f"Bearer {access_token}")
        if answer.status in (401, 403):
            return {}  # Not every client may ask. The ID token then has all that there is.
        if answer.status != 200:
            # Going on would take away the person's groups, and with them those of their tokens.
            raise self._trouble(f"it returns HTTP {answer.status} when asked for your groups")
        return answer.fields or read_signed(answer.content.decode("latin-1").strip(), keys)

    @asynccontextmanager
    async def _limits(self) -> AsyncIterator[None]:
        if self._waiting >= MAX_WAITING:
            raise Overloaded("too many logins are waiting for the provider: try again soon", 5)
        self._waiting += 1
        try:
            async with asyncio.timeout(TIMEOUT_S):
                yield
        except TimeoutError:
            raise self._trouble(f"it has not responded within {TIMEOUT_S:g} s") from None
        finally:
            self._waiting -= 1

    async def _request(
        self, method: str, url: str, authorization: str = "", form: Mapping[str, str] | None = None
    ) -> _Answer:
        headers = _HEADERS | ({"Authorization": authorization} if authorization else {})
        try:
            tls = self._tls
            if tls is None:
                made: ssl.SSLContext = await asyncio.to_thread(self._make_tls)
                tls = self._tls = made
            target = httpx.URL(url)
            # Without TLS the provider is on this machine, and no proxy may see the secret.
            proxy = proxy_for(target, os.environ) if target.scheme == "https" else None
            transport = httpx.AsyncHTTPTransport(verify=tls, proxy=proxy)
            async with (
                httpx.AsyncClient(transport=transport, trust_env=False, timeout=None) as client,
                client.stream(method, target, headers=headers, data=form) as answer,
            ):
                content = b""
                async for piece in answer.aiter_raw():
                    content += piece
                    if len(content) > MAX_ANSWER_BYTES:
                        raise self._trouble(f"its response has more than {MAX_ANSWER_BYTES} bytes")
                return _Answer(answer.status_code, content)
        except httpx.LocalProtocolError:
            # Its text would repeat the header with the token.
            raise self._trouble("it has sent an access token that cannot be used") from None
        except (httpx.HTTPError, httpx.InvalidURL, TaskFailure, OSError, ValueError) as error:
            why = str(error) or type(error).__name__
            if "CERTIFICATE_VERIFY_FAILED" in why:
                why += ". If it has a private certificate authority, give that as --provider-ca"
            raise self._trouble(f"it cannot be reached: {why}") from None

    def _make_tls(self) -> ssl.SSLContext:
        context = authorities(os.environ)
        if own := CERTIFICATE.findall(self.fields.get("ca", "")):
            context.load_verify_locations(cadata="\n".join(own))
        return context

    def _trouble(self, why: str) -> ServerUnreachable:
        return ServerUnreachable(f"single sign-on at {self._issuer} doesn't work: {why}")
