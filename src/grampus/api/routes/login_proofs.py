"""Turns each kind of proof into a login in the ledger: a password, a code, an invitation, a
provider's code, or the node's token. Each function raises Unauthorized with what to do next."""

from __future__ import annotations

import hashlib
import logging
import os
from typing import NamedTuple, cast

from msgspec.structs import replace

from grampus.api.dependencies import AppState
from grampus.api.logins.single_sign_on import redirect_uri
from grampus.api.problems import unwrap_answer
from grampus.api.schemas.login import ProviderCode
from grampus.auth import oidc
from grampus.auth.login import LOGIN_LIFE_MS
from grampus.auth.passwords import check_new_password
from grampus.auth.tokens import RANDOM_BYTES, is_same_hash, make_secret, read_secret
from grampus.domain.access.caller import NODE_USER
from grampus.domain.access.people import (
    GROUP,
    MAX_GROUPS_PER_USER,
    PROVIDER_LOGIN_MS,
    ApiToken,
    TokenKind,
    is_group,
)
from grampus.errors import Forbidden, GrampusError, Unauthorized, VaultLocked
from grampus.ledger.access import logins
from grampus.ledger.commands import Refusal

log = logging.getLogger("grampus.api")

#: Maximum number of groups in a message.
_MAX_SHOWN = 30
_LOCKED = (
    "passwords cannot be checked, because this cluster was restored without its backup key. An"
    " admin can run `grampus secret unlock FILE.key`, or `grampus user invite` for a new one"
)


class NewLogin(NamedTuple):
    """A row of the ledger, with the secrets that only its holder gets."""

    row: ApiToken
    secret: str
    #: The second half of a browser's login; "" for a terminal.
    cookie: str


async def by_password(
    state: AppState, user: str, password: str, network: str, kind: TokenKind
) -> NewLogin:
    name = user.strip().lower()[:100]
    if (sealed := await check_password(state, name, password, network)) is None:
        raise Unauthorized("the user name or the password is wrong")
    new = _new_login(state, name, kind)
    return await _store(state, new, logins.LogIn(new.row.created, new.row, sealed))


async def check_password(state: AppState, name: str, password: str, network: str) -> bytes | None:
    """Returns the encrypted hash if the password is right. Raises Overloaded after failures."""
    backend, stored = state.backend, None

    async def find() -> str | None:
        nonlocal stored
        await backend.barrier()
        stored = await backend.reads.query(logins.read_password, name)
        try:
            return None if stored is None else backend.vault.open_password(name, *stored)
        except VaultLocked:
            raise VaultLocked(_LOCKED) from None

    is_right = await state.passwords.check(name, password, network, find)
    if stored is not None and not is_right:
        # Other names are not logged: people sometimes type their password there.
        log.info("wrong password for %s from %s", name, network)
    return stored[1] if stored is not None and is_right else None


async def by_invitation(state: AppState, invitation: str, password: str, network: str) -> NewLogin:
    found = await find_invitation(state, invitation)
    key, sealed = await seal_password(state, found.person, password, network)
    new = _new_login(state, found.person)
    command = logins.SetPassword(
        new.row.created, found.person, sealed, key, found.id, login=new.row
    )
    return await _store(state, new, command)


async def seal_password(
    state: AppState, name: str, password: str, network: str
) -> tuple[str, bytes]:
    """Returns a vault key's ID and the encrypted hash of a new password. Raises InvalidInput."""
    check_new_password(password, name)
    hashed = await state.passwords.hash(password, network)
    return await state.backend.vault.seal_password(name, hashed)


async def find_invitation(state: AppState, invitation: str) -> ApiToken:
    advice = "ask an admin for a new one (`grampus user invite`)"
    return await _find(state, invitation, TokenKind.INVITATION, advice)


async def by_code(state: AppState, code: str, verifier: str | None) -> NewLogin:
    """A code with a challenge gives the login of a terminal, any other one that of a browser."""
    advice = f"run `grampus {'console' if verifier is None else 'login'}` again"
    found = await _find(state, code, TokenKind.CODE, advice)
    proof = b"" if verifier is None else hashlib.sha256(verifier.encode()).digest()
    if not is_same_hash(proof, found.cookie_hash):
        raise Unauthorized(f"the code was made for another command: {advice}")
    new = _new_login(state, found.person, TokenKind.CLI if proof else TokenKind.BROWSER)
    return await _store(state, new, logins.UseCode(new.row.created, found.id, new.row))


async def by_node(state: AppState, code: str | None, number: int) -> NewLogin | None:
    """For a browser that has shown the node's token, or a `code` that was signed with it. `number`
    is that of the token. Returns None if the cluster cannot store a login now."""
    # Each server derives the same ID from a code, so the ledger refuses its second use.
    id = None if code is None else make_secret(hashlib.sha512(code.encode()).digest()).id
    new = _new_login(state, NODE_USER, id=id)
    try:
        return await _store(state, new, logins.LogIn(new.row.created, new.row, node_token=number))
    except Unauthorized:
        raise
    except GrampusError as error:
        log.warning("a login with the node's token cannot be stored, and is short: %s", error)
        return None


async def by_provider(state: AppState, given: ProviderCode, invitation: str | None) -> NewLogin:
    """Raises Forbidden if the provider knows the person, but they cannot become a user."""
    backend = state.backend
    flow = oidc.read_flow(state.logins.flow_key, given.flow, given.state, backend.clock.now())
    invited = "" if invitation is None else (await find_invitation(state, invitation)).id
    provider = await state.sso.provider(backend)
    person = await provider.identify(flow, given.code, redirect_uri(backend, given.page))
    groups = [each for each in person.groups if is_group(GROUP + each)]
    if len(groups) > MAX_GROUPS_PER_USER:
        granted = (await state.access.table()).grants
        groups = sorted(groups, key=lambda each: GROUP + each not in granted)
    kept = tuple(sorted(groups[:MAX_GROUPS_PER_USER]))
    for name in (person.name, person.address) if person.address else (person.name,):
        new = _new_login(state, name[:64], life=PROVIDER_LOGIN_MS)
        (answer,) = await backend.propose(
            logins.LogInByProvider(
                new.row.created, person.issuer, person.subject, kept, new.row, invited
            )
        )
        code = answer.code if isinstance(answer, Refusal) else answer
        if code != logins.NO_NAME or await _awaits_link(state, new.row.person):
            break
    if code == logins.NO_ROLE:
        raise Forbidden(_explain_no_role(kept, provider.fields.get("groups_claim", "groups")))
    if code == logins.NO_NAME:
        raise Forbidden(_explain_no_name(new.row.person))
    return _stored(new, answer)


async def _awaits_link(state: AppState, name: str) -> bool:
    """Returns True if the user of this name doesn't use single sign-on yet, or is disabled. That
    may be the same person, who must not get a second account."""
    known = (await state.access.table()).people.get(name)
    return known is not None and known.can_login and (known.disabled or not known.issuer)


def _explain_no_role(groups: tuple[str, ...], claim: str) -> str:
    if not groups:
        return (
            f"you have no role here, and the provider has sent no groups in the claim `{claim}`."
            " Ask an admin to set that up, or for an invitation"
        )
    more = f" and {len(groups) - _MAX_SHOWN} more" if len(groups) > _MAX_SHOWN else ""
    return (
        f"none of your groups has a role here: {', '.join(groups[:_MAX_SHOWN])}{more}. An admin can"
        " grant one: grampus user grant group:NAME --role ROLE --for PATTERN"
    )


def _explain_no_name(name: str) -> str:
    why = f"the user name {name} is taken" if name else "the provider has sent no usable user name"
    return (
        f"{why}. Ask an admin for an invitation, and choose single sign-on on its page: `grampus"
        " user invite NAME` if that user is you, or else `grampus user add NAME`"
    )


async def _find(state: AppState, text: str, kind: TokenKind, advice: str) -> ApiToken:
    """Returns the row of a valid code or invitation."""
    secret, found = read_secret(text.strip()), None
    if secret is not None:
        await state.backend.barrier()
        found = (await state.access.table()).tokens.get(secret.id)
    if not (secret and found and found.kind is kind and is_same_hash(secret.hash, found.hash)):
        raise Unauthorized(f"the {kind} is incomplete, old, or for another cluster: {advice}")
    if found.ended is not None:
        raise Unauthorized(f"the {kind} has already been used, or was withdrawn: {advice}")
    if found.expires <= state.backend.clock.now():
        raise Unauthorized(f"the {kind} has expired: {advice}")
    return found


def _new_login(
    state: AppState,
    name: str,
    kind: TokenKind = TokenKind.BROWSER,
    life: int = LOGIN_LIFE_MS,
    id: str | None = None,
) -> NewLogin:
    now, secret = state.backend.clock.now(), make_secret(os.urandom(RANDOM_BYTES), id)
    row = ApiToken(secret.id, name, kind, secret.hash, now, now + life)
    if kind is TokenKind.CLI:
        return NewLogin(row, secret.text, "")
    cookie = make_secret(os.urandom(RANDOM_BYTES), secret.id)
    return NewLogin(replace(row, cookie_hash=cookie.hash), secret.text, cookie.text)


async def _store(
    state: AppState, new: NewLogin, command: logins.LogIn | logins.UseCode | logins.SetPassword
) -> NewLogin:
    (answer,) = await state.backend.propose(command)
    return _stored(new, answer)


def _stored(new: NewLogin, answer: object) -> NewLogin:
    """Returns the login as the ledger has stored it, perhaps for another name or a shorter time."""
    if isinstance(answer, Refusal) and answer.code != "too-many":
        raise Unauthorized(answer.reason)
    person, expires = cast(tuple[str, int], unwrap_answer([answer]))
    return new._replace(row=replace(new.row, person=person, expires=expires))
