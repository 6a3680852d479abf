"""Finds the values in a secret that has a structure: JSON, dotenv, INI, YAML, TOML, a connection
string, a URL with a password.

A task parses such a secret, and may print a single value of it. Nothing says which format a secret
has, so everything but JSON is searched for names with values, without a parser. A text that is
found by mistake is still a part of the secret, and masking it costs little. A result with a secret
fails its attempt, so results are searched only for values that are credentials.
"""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Iterator
from typing import Any
from urllib.parse import unquote, unquote_plus

from grampus.domain.secrets.secret import MIN_VALUE_BYTES

#: How many formats are read inside each other, as a URL in JSON in a dotenv file.
_MAX_DEPTH = 3
#: Values of this size are masked whatever their name.
_MIN_LONG_BYTES = 16

_NAME = r"""(?P<name>[\w.:/-]{1,100}?)["']?"""
#: Before Python 3.11.5, a possessive group matches wrongly unless it ends with `|(?!)`.
_QUOTED = r"""(?P<quoted>"(?:[^"\\]|\\.|(?!))*+"|'(?:[^']|''|(?!))*+'|`[^`]*+`)"""
#: A line with a setting, or with an item of a list in YAML. A quoted value may have several lines.
_LINE = re.compile(
    r"^[ \t]*+(?:(?:export[ \t]++|set[ \t]++|-[ \t]++|\$)?"
    rf"""["']?{_NAME}[ \t]*+(?:=|:[ \t])|-[ \t])"""
    rf"[ \t]*+(?:{_QUOTED}(?=[ \t,;]|$)|(?P<plain>[^\n]*))",
    re.MULTILINE | re.DOTALL,
)
#: Settings that share a line: of ODBC and Azure, of a URL, of libpq and of YAML in braces, XML,
#: `.netrc`.
_IN_LINE = tuple(
    re.compile(pattern)
    for pattern in (
        r"(?:^|;) ?(?P<name>[\w ]{1,40})=(?:(?P<quoted>\{[^{}]*+\})|(?P<plain>[^;\n]*))",
        r"[?&](?P<name>[\w.-]{1,100})=(?P<encoded>[^&#\s\"']*)",
        rf"(?<![^\s,{{])[\"']?{_NAME}(?:=|: )(?:{_QUOTED}|(?P<plain>[^\s,}}]*))",
        r"<(?P<name>[\w:.-]{1,100})>(?P<plain>[^<]*+)</",
        r"\b(?P<name>password)[ \t]++(?P<plain>\S+)",
    )
)
_URL_LOGIN = re.compile(r"://(?P<user>[^\s:/]{0,256}+)(?::(?P<password>[^\s/]{0,2048}))?@")
_URL_TOKEN = re.compile(r"://([^\s:/@]{1,256}+):?@")
_HEADER_VALUE = re.compile(r"(?:Bearer|Basic|Token) +(\S+)", re.IGNORECASE)
#: A line of `.pgpass`, and `user:password`.
_PGPASS = re.compile(r"^[^\s:]++:(?:\d++|\*):[^\s:]++:[^\s:]++:(.+)$", re.MULTILINE)
_LOGIN = re.compile(r"[\w.@-]++:(?!//)(\S+)")
#: Several keys with commas between them.
_LIST = re.compile(r"[\w.+/-]++=*+(?:, ?[\w.+/-]++=*+|(?!))++")
_COMMENT = re.compile(r"[ \t][#;]")
_ESCAPE = re.compile(r"""\\([nrt"'\\$`/]|u[0-9a-fA-F]{4})""")
_ESCAPED = {"n": "\n", "r": "\r", "t": "\t"}

#: Names of credentials, and names that may be those of credentials. Words are separated by `_`.
_SECRET_NAME = re.compile(
    r"passw|passphrase|pwd|secret|token|credential|authorization"
    r"|(pass|(^|_)pw|(api|access|private|account|signing|encryption|client)_?key(_data)?)$"
)
#: Names whose value is a password however short it is, unless it says that there is none.
_PASSWORD_NAME = re.compile(r"(passw(or)?d|passphrase|pwd|secret|token|(^|_)(pass|pw))$")
_NO_PASSWORDS = (
    "",
    "true",
    "false",
    "yes",
    "no",
    "none",
    "null",
    "~",
    "|",
    ">",
    "|-",
    ">-",
    "{",
    "[",
)
_MAYBE_SECRET_NAME = re.compile(r"pass|key|auth|sig|salt|(^|_)pin$")
#: Names of values that results have for good reasons, also in `token_uri` and `secret_name`.
_PUBLIC_NAME = re.compile(
    r"(^|_)(id|ids|arn|ur[il]|endpoint|host|hostname|server|domain|user|username|login|e?mail"
    r"|account|name|type|method|scopes?|version|region|project|bucket|prefix|path|file|dir|folder"
    r"|db|dbname|database|catalog|schema|dataset|table|warehouse|role|cluster|namespace|context)$"
)
_WORD_BREAK = re.compile(r"(?<=[a-z0-9])(?=[A-Z])|[^A-Za-z0-9]+")
#: A URL, a mail address, a time, or the path of a file.
_ADDRESS = re.compile(
    r"[\w+.:-]+://.*|[\w.+-]+@[\w-]+(\.[\w-]+)+|\d{4}-\d\d-\d\d.*"
    r"|([~.]*|[A-Z]:)[/\\]([\w./\\ -]*\.\w{1,5}|[a-z_./-]+)"
)
_LONG_WORD = re.compile(r"[A-Za-z0-9]{12,}")


def inner_values(secret: str) -> dict[str, bool]:
    """Returns the values in a secret that have to be masked, each with True if it is a credential.

    These are all long values, and short ones whose name or look is that of a credential."""
    found: dict[str, bool] = {}
    texts, seen = [secret.strip()], {secret.strip()}
    for _ in range(_MAX_DEPTH):
        named = {(name, value.strip()) for text in texts for name, value in _named_values(text)}
        named |= {part for each in (*named, ("", secret.strip())) for part in _parts(*each)}
        texts = []
        for name, value in named:
            words = _WORD_BREAK.sub("_", name).strip("_").lower()
            if _size(value) < MIN_VALUE_BYTES:
                if _PASSWORD_NAME.search(words) and value.lower() not in _NO_PASSWORDS:
                    found[value] = True
                continue
            if _is_masked(words, value):
                found[value] = found.get(value, False) or _is_credential(words, value)
            if value not in seen:
                seen.add(value)
                texts.append(value)
    return found


def _parts(name: str, value: str) -> Iterator[tuple[str, str]]:
    """Yields the keys in a list with commas, and the password in the base64 of `user:password`,
    as Docker, npm and HTTP's Basic scheme have it."""
    may_be_keys = not name or _SECRET_NAME.search(name.lower()) or "key" in name.lower()
    if may_be_keys and _LIST.fullmatch(value):
        yield from ((name, item.strip()) for item in value.split(","))
    elif value.startswith("Basic ") or name.lower().endswith("auth"):
        try:
            login = base64.b64decode(value.removeprefix("Basic "), validate=True).decode()
        except ValueError:
            return
        yield "password", login.partition(":")[2]


def _size(value: str) -> int:
    return len(value.encode("utf-8", "surrogatepass"))


def _is_masked(name: str, value: str) -> bool:
    if _size(value) >= _MIN_LONG_BYTES:
        return True
    if _PUBLIC_NAME.search(name):
        return False
    is_named = _SECRET_NAME.search(name) or _MAYBE_SECRET_NAME.search(name)
    return bool(is_named) or _looks_random(value)


def _is_credential(name: str, value: str) -> bool:
    if _PUBLIC_NAME.search(name):
        return False
    if _SECRET_NAME.search(name):
        # `credentials` is often the path of a file, but a password can look like anything.
        return name.endswith("password") or not _ADDRESS.fullmatch(value)
    if "PRIVATE KEY-----" in value:
        return True
    is_long = _size(value) >= _MIN_LONG_BYTES
    return _looks_random(value) and (is_long or bool(_MAYBE_SECRET_NAME.search(name)))


def _looks_random(value: str) -> bool:
    """Returns True for a single word that mixes digits and letters as names rarely do."""
    if len(value.split()) > 1 or _ADDRESS.fullmatch(value):
        return False
    if all(any(map(is_kind, value)) for is_kind in (str.isdigit, str.islower, str.isupper)):
        return True
    return any(not (word.isalpha() or word.isdigit()) for word in _LONG_WORD.findall(value))


def _named_values(text: str) -> Iterator[tuple[str, str]]:
    """Yields the values in a text with their names, which may be empty."""
    if text.startswith(("{", "[", '"')):
        try:
            # Objects become tuples, because a key may be there twice.
            document = json.loads(
                text, strict=False, object_pairs_hook=tuple, parse_int=str, parse_float=str
            )
        except (ValueError, RecursionError):
            pass  # INI and YAML can begin like JSON.
        else:
            yield from _in_json(document)
            return
    text = text.replace("\r\n", "\n")
    for pattern in (_LINE, *_IN_LINE):
        for setting in pattern.finditer(text):
            for value in _readings(setting.groupdict()):
                yield setting["name"] or "", value
    yield from _in_logins(text)


def _in_json(document: Any) -> Iterator[tuple[str, str]]:
    todo: list[tuple[str, Any]] = [("", document)]
    while todo:
        name, value = todo.pop()
        if isinstance(value, str):
            yield name, value
        elif isinstance(value, list):
            todo += [(name, each) for each in value]
        elif isinstance(value, tuple):
            todo += [(name if key == "value" else key, each) for key, each in value]


def _readings(setting: dict[str, Any]) -> set[str]:
    """Returns what programs may take for the value of a setting: they differ in whether they
    remove comments and decode escapes."""
    if encoded := setting.get("encoded"):
        return {encoded, unquote(encoded), unquote_plus(encoded)}
    if quoted := setting.get("quoted"):
        written = {quoted[1:-1], quoted[1:-1].replace("''", "'")}
    else:
        plain = setting.get("plain") or ""
        bare = _COMMENT.split(plain, maxsplit=1)[0]
        # A comment does not make a short value long, unless it may be a part of a password.
        is_password = _SECRET_NAME.search((setting["name"] or "").lower())
        written = {bare, plain} if is_password else {bare}
    return written | {_ESCAPE.sub(_unescape, each) for each in written}


def _unescape(escape: re.Match[str]) -> str:
    code = escape[1]
    return chr(int(code[1:], 16)) if len(code) > 1 else _ESCAPED.get(code, code)


def _in_logins(text: str) -> Iterator[tuple[str, str]]:
    """Yields the passwords and tokens that have a position instead of a name."""
    for login in _URL_LOGIN.finditer(text):
        if password := login["password"]:
            yield from (("password", password), ("password", unquote(password)))
    yield from (("", token) for token in _URL_TOKEN.findall(text))
    yield from (("password", password) for password in _PGPASS.findall(text))
    if header := _HEADER_VALUE.fullmatch(text):
        yield "token", header[1]
    if pair := _LOGIN.fullmatch(text):
        # `project:dataset` looks the same.
        yield "auth", pair[1]
