"""Finds values in definitions whose names mark them as secret, as in `env: {PGPASSWORD: pw}`. Hides
them in answers, and restores them when such a definition is applied again.

`url_passwords` does the same for passwords in URLs.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any

from msgspec import Struct

from grampus.domain.secrets.url_passwords import HIDDEN, is_variable, may_have_hidden

#: Words of a name: `X-ApiKey` has X, Api and Key. Others are only part of a word, as in MONKEY.
_WORD = re.compile(r"[A-Z]+(?![a-z])|[A-Z]?[a-z]+")
#: Matches words that mark a value as secret, in a name such as `x_api_key`. Some are often written
#: together with the previous word, as in PGPASSWORD.
_SECRET = re.compile(
    r"(^|_)([a-z]*(password|passwd|passphrase|pwd|secret|token|credential|signature)s?"
    r"|(access|account|admin|api|auth|client|db|encryption|ftp|mail|master|my|pass|pg|private|root"
    r"|secret|signing|smtp|sql|ssh|user)?(key|pass)s?|passcode|authorization|cookies?)(_|$)"
    r"|(^|_)([a-z]*auth|sig|pin)$"
)
#: Matches names of values that describe where a secret is or how it is used, such as TOKEN_URL, and
#: names in which such a word has another meaning.
_NO_SECRET = re.compile(
    r"_(file|path|dir|ur[il]|host|port|id|name|user|type|ttl|timeout|domain|prefix|length|size)$"
    r"|(^|_)(idempotency|partition|primary|foreign|sort|group|join|cache|public)_keys?$"
    r"|(^|_)(bos|cls|eos|mask|pad|sep|stop|unk)_tokens?$"
    r"|^airflow_(workers_)?secrets_backend$"
)
_SETTING = re.compile(r"(true|false|yes|no|on|off|none|null)?\Z", re.IGNORECASE)
#: Matches numbers, which are usually settings: MAX_TOKENS=100000. Settings have no leading zero,
#: and at most 15 digits.
_NUMBER = re.compile(r"-?(0|[1-9][0-9_]{0,14})(\.[0-9]{1,15})?\Z")
#: Matches the only names that make a number secret.
_DIGITS = re.compile(r"pass|pwd|(^|_)pin$")
_PATH = re.compile(r"(~|\.{1,2})?/[\w./-]*\Z")
#: Matches the only names that make a path secret, because a password may look like a path.
_PASSWORD = re.compile(r"pass|pwd|secret")
_URL = re.compile(r"[A-Za-z][A-Za-z0-9+.:-]*://")
#: Matches what comes before a value in a command: `--name ` or `name=`.
_ARGUMENT_NAME = re.compile(r"(?<![\w.-])(?:-[\w.-]+ +(?!-)|[\w.-]+=)")
#: Matches one word of a shell command, even if its closing quote was cut off.
_SHELL_WORD = re.compile(r"""(?:'[^']*'?|"[^"]*"?|[^\s'"])*""")


class Place(Struct, frozen=True):
    """The position of a value in a definition: in `env` or in the headers of an http task."""

    task: str
    #: `env` or `http.headers`.
    field: str
    name: str
    #: As in the JSON of the definition: `tasks[0].env.PGPASSWORD`.
    path: str


def is_secret(name: str, value: str) -> bool:
    """Returns True if a value with this name seems to be a secret as plain text. Templates and
    variables are not secret. Secrets in URLs are found by `url_passwords`."""
    name = "_".join(_WORD.findall(name)).lower()
    if not _SECRET.search(name) or _NO_SECRET.search(name):
        return False
    if "{{" in value or _URL.match(value) or _SETTING.match(value) or is_variable(value):
        return False
    if _NUMBER.match(value):
        return _DIGITS.search(name) is not None
    return _PATH.match(value) is None or _PASSWORD.search(name) is not None


def hide_values(definition: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the JSON of a definition with `***` in place of its secret values."""
    return _map_values(
        definition, lambda place, value: HIDDEN if is_secret(place.name, value) else value
    )


def hide_arguments(command: str) -> str:
    """Returns a shell command with `***` for the values of options such as `--password`. The
    result is only for people to read."""
    shown, end = "", 0
    for name in _ARGUMENT_NAME.finditer(command):
        value = _SHELL_WORD.match(command, name.end())
        if value and name.start() >= end and is_secret(name[0], value[0].strip("'\"")):
            shown, end = shown + command[end : name.end()] + HIDDEN, value.end()
    return shown + command[end:]


def find_hidden_values(definition: Mapping[str, Any]) -> list[str]:
    """Returns the paths of values that were replaced by `***`."""
    values = find_values(definition) if may_have_hidden(definition) else []
    return [place.path for place, value in values if value == HIDDEN]


def find_values(definition: Mapping[str, Any]) -> list[tuple[Place, str]]:
    """Returns all secret values, and those that were replaced by `***`."""
    found: list[tuple[Place, str]] = []

    def look(place: Place, value: str) -> str:
        if is_secret(place.name, value):
            found.append((place, value))
        return value

    _map_values(definition, look)
    return found


def restore_values(definition: Mapping[str, Any], known: Mapping[str, Any]) -> dict[str, Any]:
    """Replaces each `***` in a definition by the value that `known` has for the same name in the
    same task. For a task with another name, it uses the value if all tasks of `known` have the same
    one."""
    values: dict[tuple[str, str, str], str] = {}
    others: dict[tuple[str, str], set[str]] = {}
    for place, value in find_values(known):
        values[place.task, place.field, place.name] = value
        others.setdefault((place.field, place.name), set()).add(value)

    def restore(place: Place, value: str) -> str:
        if value != HIDDEN:
            return value
        same = others.get((place.field, place.name), set())
        other = min(same) if len(same) == 1 else HIDDEN
        return values.get((place.task, place.field, place.name), other)

    return _map_values(definition, restore)


def _map_values(
    definition: Mapping[str, Any], change: Callable[[Place, str], str]
) -> dict[str, Any]:
    """Returns a definition with `change(place, value)` for each text in `env` and in headers. The
    definition may come from a client and be invalid: parts with another structure do not change."""
    changed = dict(definition)
    tasks = definition.get("tasks")
    if isinstance(tasks, list | tuple):
        changed["tasks"] = [_map_task(task, f"tasks[{n}]", change) for n, task in enumerate(tasks)]
    return changed


def _map_task(task: Any, path: str, change: Callable[[Place, str], str]) -> Any:
    if not isinstance(task, Mapping):
        return task
    name, changed = str(task.get("name")), dict(task)

    def map_texts(found: Any, field: str, at: str) -> Any:
        if not isinstance(found, Mapping):
            return found
        return {
            key: change(Place(name, field, key, f"{at}.{key}"), value)
            if isinstance(key, str) and isinstance(value, str)
            else value
            for key, value in found.items()
        }

    if "env" in task:
        changed["env"] = map_texts(task["env"], "env", f"{path}.env")
    action = task.get("action")
    if isinstance(action, Mapping) and "headers" in action:
        headers = map_texts(action["headers"], "http.headers", f"{path}.action.headers")
        changed["action"] = {**action, "headers": headers}
    return changed
