"""Connections, which contain the address and credentials of a database, an API or a channel for
alerts.

Each kind has a URL, and all secret values are in the URL, in `header`, `routing_key` or `secret`.
The other fields that templates can use are parts of the URL.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from contextlib import suppress
from enum import StrEnum
from urllib.parse import SplitResult, quote, unquote, unquote_plus, urlsplit

from msgspec import Struct

from grampus.domain.secrets.mail_addresses import read_mailboxes
from grampus.domain.secrets.provider import CERTIFICATE, PROVIDER_FIELDS, find_provider_problems
from grampus.domain.secrets.url_hosts import (
    default_port,
    host_and_port,
    list_hosts,
    with_hosts_in_query,
    with_one_host,
)
from grampus.errors import InvalidInput, Problem


class ConnectionKind(StrEnum):
    #: Kinds for tasks.
    SQL = "sql"
    HTTP = "http"
    #: Kinds for servers, which send alerts to them.
    MAIL = "mail"
    SLACK = "slack"
    WEBHOOK = "webhook"
    HEARTBEAT = "heartbeat"
    TEAMS = "teams"
    DISCORD = "discord"
    PAGERDUTY = "pagerduty"
    #: The OpenID Connect provider at which people log in.
    OIDC = "oidc"


#: Kinds that tasks can read.
TASK_KINDS = (ConnectionKind.SQL, ConnectionKind.HTTP)
#: Kinds that serve the whole cluster, so that there are no names to choose.
CLUSTER_KINDS = (ConnectionKind.OIDC, ConnectionKind.HEARTBEAT)
#: Kinds that can receive alerts.
CHANNEL_KINDS = (
    ConnectionKind.MAIL, ConnectionKind.SLACK, ConnectionKind.TEAMS, ConnectionKind.DISCORD,
    ConnectionKind.PAGERDUTY, ConnectionKind.WEBHOOK,
)  # fmt: skip
#: Kinds whose whole URL is secret, except for the host.
SECRET_URL_KINDS = frozenset(ConnectionKind) - {
    *TASK_KINDS,
    ConnectionKind.MAIL,
    ConnectionKind.OIDC,
}
#: Where PagerDuty takes events, unless the account is in the EU service region.
PAGERDUTY_URL = "https://events.pagerduty.com/v2/enqueue"
#: Fields that a user gives for each kind. Answers of the API contain them, except those in
#: ENCRYPTED_FIELDS.
GIVEN_FIELDS: dict[ConnectionKind, tuple[str, ...]] = {
    ConnectionKind.SQL: ("url",),
    ConnectionKind.HTTP: ("url", "header"),
    ConnectionKind.MAIL: ("url", "from", "to"),
    ConnectionKind.SLACK: ("url",),
    ConnectionKind.WEBHOOK: ("url", "header"),
    ConnectionKind.HEARTBEAT: ("url",),
    ConnectionKind.TEAMS: ("url",),
    ConnectionKind.DISCORD: ("url",),
    ConnectionKind.PAGERDUTY: ("url", "routing_key"),
    ConnectionKind.OIDC: PROVIDER_FIELDS,
}
ENCRYPTED_FIELDS = ("url", "header", "routing_key", "secret")
#: Fields that templates can use, by kind.
READ_FIELDS: dict[ConnectionKind, tuple[str, ...]] = {
    ConnectionKind.SQL: ("url", "user", "password", "host", "port", "database"),
    ConnectionKind.HTTP: ("url", "header", "user", "password", "host", "port"),
}
#: Matches names of parameters whose values are secret. `authSource` and `authenticator` do not
#: match.
SECRET_PARAMETER = re.compile(
    r"pass|pwd|token|secret|credential|key|auth$|authorization|sig$|signature", re.IGNORECASE
)
#: URL schemes that no SQL driver supports. Schemes of SQL dialects are not listed, because users
#: can install further ones.
_FOREIGN_SCHEMES = frozenset(
    "ftp ftps sftp scp ssh file smb nfs hdfs webhdfs dav davs git s3 s3a gs gcs az abfs abfss wasb"
    " redis rediss mongodb memcached amqp amqps kafka nats mqtt mqtts ldap ldaps imap imaps pop3"
    " tcp udp ws wss http https smtp smtps".split()
)
#: A parameter of a URL, or of an ODBC connection string, where braces may enclose a value.
_PARAMETER = re.compile(r"([?&;])([^=&;#]*)=(\{[^}]*\}|[^&;#]*)")
_HIDDEN = "***"


class Connection(Struct, frozen=True):
    """A connection with all of its fields, for the code that uses it."""

    kind: ConnectionKind
    fields: dict[str, str]

    def __repr__(self) -> str:
        return f"Connection({self.kind.value})"


def read_kind(text: str) -> ConnectionKind | None:
    """Returns the kind with this name, or None."""
    return ConnectionKind(text) if text in set(ConnectionKind) else None


def kind_of_url(url: str) -> ConnectionKind:
    """Returns the kind that a URL most probably belongs to."""
    scheme, _, rest = url.partition(":")
    if rest.startswith("//hooks.slack.com/"):
        return ConnectionKind.SLACK
    if scheme.lower() in ("http", "https"):
        return ConnectionKind.HTTP
    return ConnectionKind.MAIL if scheme.lower() in ("smtp", "smtps") else ConnectionKind.SQL


def foreign_scheme(url: str) -> str:
    """Returns the scheme of a URL if certainly no SQL database uses it, otherwise ""."""
    scheme = url.partition("://")[0].lower()
    return scheme if scheme.partition("+")[0] in _FOREIGN_SCHEMES else ""


def user_of(url: str) -> str:
    """Returns the user in a URL, or ""."""
    try:
        return unquote(_split(url).username or "")
    except ValueError:
        return ""  # `check_fields` reports the invalid URL


def with_password(url: str, password: str) -> str:
    """Returns the URL with a password for its user, who may have no name."""
    parts = _split(url)
    user, _, host = parts.netloc.rpartition("@")
    login = f"{user.partition(':')[0]}:{quote(password, safe='')}"
    return _with_netloc(url, parts, f"{login}@{host}")


def complete_fields(kind: ConnectionKind, fields: Mapping[str, str]) -> dict[str, str]:
    """Returns the fields that a user has given in the form in which they are stored."""
    url = fields.get("url") or (PAGERDUTY_URL if kind is ConnectionKind.PAGERDUTY else "")
    return {**fields, "url": with_hosts_in_query(url)}


def with_kept(
    fields: Mapping[str, str], stored: Mapping[str, str], keep: Collection[str]
) -> dict[str, str]:
    """Returns the fields with the stored secrets that `keep` names: fields, or the `password`."""
    kept = {**fields, **{name: stored[name] for name in keep if name in stored}}
    password = _split(stored["url"]).password
    if "password" in keep and password:
        with suppress(ValueError):  # `check_fields` reports the invalid URL
            kept["url"] = with_password(kept.get("url", ""), unquote(password))
    return kept


def check_fields(kind: ConnectionKind, fields: Mapping[str, str]) -> None:
    """Raises InvalidInput unless the fields form a valid connection of this kind. The messages
    contain no values."""
    problems = [
        Problem(f"a connection of the kind {kind} has no such field", field=name,
                allowed=", ".join(GIVEN_FIELDS[kind]))
        for name in fields if name not in GIVEN_FIELDS[kind]
    ]  # fmt: skip
    if found := find_url_problem(kind, fields.get("url", "")):
        problems.append(Problem(found, field="url"))
    elif kind is ConnectionKind.OIDC:
        problems += find_provider_problems(fields)
    header = fields.get("header", "")
    # Libraries for HTTP refuse other characters, with an error that contains the value.
    if header and not re.fullmatch(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+:[\t ]*[!-~][\t -~]*", header):
        text = (
            "write it as one line `NAME: VALUE` in ASCII, for example `Authorization: Bearer TOKEN`"
        )
        problems.append(Problem(text, field="header"))
    if kind is ConnectionKind.MAIL:
        problems += [
            Problem(found, field=name)
            for name in ("from", "to")
            if (found := _find_address_problem(fields.get(name, "")))
        ]
    key = fields.get("routing_key", "")
    if kind is ConnectionKind.PAGERDUTY and not re.fullmatch(r"[\w-]{8,255}", key, re.ASCII):
        text = "give the integration key of an Events API v2 integration: 32 letters and digits"
        problems.append(Problem(text, field="routing_key"))
    problems += [] if problems else [
        Problem(f"its secret is hidden by `{_HIDDEN}`, as in API responses: write it", field=name)
        for name in ENCRYPTED_FIELDS if _is_hidden(name, fields.get(name, ""))
    ]  # fmt: skip
    if problems:
        raise InvalidInput(problems)


def _find_address_problem(addresses: str) -> str:
    """Returns why mail cannot be sent from or to these addresses, or ""."""
    try:
        read_mailboxes(addresses)
    except ValueError as error:
        return str(error)
    return ""


def _is_hidden(field: str, value: str) -> bool:
    """Returns True if a field has the masked value of an answer, see `shown_fields`. Storing it
    would replace the secret."""
    is_channel = field == "url" and _split(value).path == f"/{_HIDDEN}"
    return is_channel or _HIDDEN in mask_field(field, value)


def find_url_problem(kind: ConnectionKind, url: str) -> str:
    """Returns why this cannot be the URL of a connection, without the URL, or ""."""
    if not url:
        return "it is missing"
    if re.search(r"[\s\x00-\x1f]", url):
        return "a URL has no spaces and no line breaks"
    url = with_hosts_in_query(url)
    if list_hosts(url) and (kind is not ConnectionKind.SQL or not foreign_scheme(url)):
        return "it names several hosts, which a driver for this URL cannot use: keep one of them"
    try:
        parts = _split(url)
        _ = urlsplit(with_one_host(url)).port
    except ValueError:
        return (
            "it is not a URL: is its port a number up to 65535, and is each special character"
            " written as %XX?"
        )
    schemes = {
        ConnectionKind.SQL: (),
        ConnectionKind.MAIL: ("smtp", "smtps"),
    }.get(kind, ("http", "https"))
    if not re.match(r"[A-Za-z][A-Za-z0-9+.-]*://", url) or (
        schemes and parts.scheme not in schemes
    ):
        begin = " or ".join(f"{scheme}://" for scheme in schemes) or "its dialect, as postgresql://"
        return f"a URL of this kind begins with {begin}"
    if schemes and not parts.hostname:
        return "it names no host"
    if ":" in parts.netloc and "@" in url.partition(parts.netloc)[2]:
        # Otherwise the end of the password would count as host or path, and would be shown.
        return "write the characters / ? # @ in a password as %2F %3F %23 %40, and @ in a path, too"
    return ""


def shown_fields(kind: ConnectionKind, fields: Mapping[str, str]) -> dict[str, str]:
    """Returns the fields that users may see: without passwords, and for a channel only the host."""
    shown = {name: value for name, value in fields.items() if name not in ENCRYPTED_FIELDS}
    shown["url"] = _shown_url(kind, fields["url"])
    shown |= {name: _HIDDEN for name in ("routing_key", "secret") if name in fields}
    if "ca" in fields:
        shown["ca"] = f"({len(CERTIFICATE.findall(fields['ca']))} in PEM format)"
    if header := fields.get("header"):
        shown["header"] = f"{header.partition(':')[0]}: {_HIDDEN}"
    return shown


def _shown_url(kind: ConnectionKind, url: str) -> str:
    parts = _split(url)
    user, at, host = parts.netloc.rpartition("@")
    if kind in SECRET_URL_KINDS:
        return f"{parts.scheme}://{host}/{_HIDDEN}"
    name, colon, _ = user.partition(":")
    text = _with_netloc(url, parts, f"{name}{colon and ':' + _HIDDEN}{at}{host}")
    return _PARAMETER.sub(
        lambda found: (
            f"{found[1]}{found[2]}={_HIDDEN}" if _secrets_of(found[2], found[3]) else found[0]
        ),
        text,
    )


def _secrets_of(name: str, value: str) -> list[str]:
    """Returns the secret texts in a parameter, both as written and decoded. The value may itself be
    a list of parameters: `odbc_connect=UID%3Detl%3BPWD%3D…`."""
    decoded = unquote_plus(value)
    if SECRET_PARAMETER.search(name):
        found = [value, decoded]
    else:
        inner = _PARAMETER.finditer(f";{decoded}")
        found = [each[3] for each in inner if SECRET_PARAMETER.search(each[2])]
    return [text for text in (each.strip("{}") for each in found) if text]


def _split(url: str) -> SplitResult:
    """Works like `urlsplit`, which refuses some lists of hosts."""
    short = with_one_host(url)
    parts = urlsplit(short)
    if short == url:
        return parts
    begin = url.index("//") + 2
    return parts._replace(netloc=url[begin : begin + len(parts.netloc) + len(url) - len(short)])


def _with_netloc(url: str, parts: SplitResult, netloc: str) -> str:
    """Replaces the part between `//` and the path, and leaves all other characters unchanged."""
    scheme, slashes, rest = url.partition("//")
    return scheme + slashes + netloc + rest[len(parts.netloc) :] if slashes else url


def all_fields(
    kind: ConnectionKind, fields: Mapping[str, str], *, usual_port: bool = True
) -> dict[str, str]:
    """Returns the given fields and the parts of the URL. Parts that the URL does not contain are
    absent, except that with `usual_port` the port is that of the scheme, if it is known."""
    url = fields["url"]
    parts, (host, port) = _split(url), host_and_port(url)
    found = {
        "user": unquote(parts.username or ""),
        "password": unquote(parts.password or ""),
        "host": host,
        "port": port or (default_port(url) if usual_port else ""),
        "database": unquote(parts.path[1:]) if kind is ConnectionKind.SQL else "",
    }
    return {name: value for name, value in found.items() if value} | dict(fields)


def pick_field(
    kind: ConnectionKind, fields: Mapping[str, str], field: str, has_default: bool
) -> dict[str, str] | None:
    """Returns the fields that a template gets for its reference to `field`; None if it must fail.

    The template's own default comes before the usual port. In place of a field that is missing it
    gets `kind`, so that the connection itself is defined."""
    found = all_fields(kind, fields, usual_port=not has_default)
    if field in found:
        return {field: found[field]}
    return {"kind": kind.value} if has_default and field in READ_FIELDS.get(kind, ()) else None


def mask_field(field: str, value: str) -> tuple[str, ...]:
    """Returns the texts in a field of a connection that must be masked."""
    if field == "password":
        return (value,)
    if field == "header":
        text = value.partition(":")[2].strip()
        scheme, _, token = text.partition(" ")
        return (text, token.strip()) if token.strip() else (scheme,)
    if field != "url":
        return ()
    parts = _split(value)
    secret = [parts.password, unquote(parts.password)] if parts.password else []
    for found in _PARAMETER.finditer(value):
        secret += _secrets_of(found[2], found[3])
    return tuple(dict.fromkeys(secret))


def put_arguments(kind: str, shown: Mapping[str, str]) -> list[str]:
    """Returns what follows the name in `connection put`, without the secret parts, for which that
    command asks. `shown` is the result of `shown_fields`."""
    url = shown.get("url", "").replace(f":{_HIDDEN}@", "@")
    arguments = [url if _HIDDEN not in url and kind_of_url(url) == kind else str(kind)]
    if kind == ConnectionKind.MAIL:
        arguments += ["--from", shown.get("from", ""), "--to", shown.get("to", "")]
    return arguments
