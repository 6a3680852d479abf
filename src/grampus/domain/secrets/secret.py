"""Checks names and values of secrets, and finds the texts of a value that have to be masked."""

from __future__ import annotations

import re

from msgspec import Struct

from grampus.domain.secrets.connection import mask_field
from grampus.errors import InvalidInput, Problem

#: Prefixes of the names of secrets and connections in templates and in the ledger.
SECRETS, CONNECTIONS = "secrets.", "connections."
#: Maximum size of one value in bytes.
MAX_VALUE_BYTES = 32 * 1024
#: Texts with fewer bytes also occur by chance. They are masked only as whole words in what people
#: read, and results are not searched for them.
MIN_VALUE_BYTES = 8
#: Results of tasks are searched for any value with at least this many bytes.
_MIN_LONG_BYTES = 16
#: Maximum total size of the values that one attempt gets, in bytes.
MAX_ATTEMPT_BYTES = 64 * 1024
_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]{0,62}")
#: The lines around the body of a key or certificate.
_PEM_BOUNDARY = re.compile(r"-{4,5} ?(BEGIN|END) [A-Z0-9 ]+ ?-{4,5}")
#: Matches a line of a configuration file. `=` at the end of base64 is no separator.
_SETTING = re.compile(r"""(?:- )?["']?[\w.-]+["']?\s*(?::(?:\s|$)|=(?=[^=]))(.*)""")
NAME_FORMAT = "letters, digits and `_`, at most 63, and no digit at the beginning"


class SecretNames(Struct, frozen=True):
    """The secrets and fields of connections that a task uses, sorted. Names are those of
    templates: `secrets.crm_token`, `connections.warehouse.url`."""

    #: All values that an attempt needs.
    names: tuple[str, ...] = ()
    #: Those of `names` that templates use as the path of a file (`| file`).
    files: tuple[str, ...] = ()
    #: Fields that the attempt also gets if the connection has them.
    optional: tuple[str, ...] = ()
    #: Those of `names` that are fields of connections, and that templates can do without.
    defaulted: tuple[str, ...] = ()
    #: Items that are looked up under FOR_NOTES, as `secrets.a` and `connections.b`.
    for_notes: tuple[str, ...] = ()
    #: Once there are users, those of them that are not stored for notes are looked up like others,
    #: or under the pattern that is named here for the item. None until then.
    scopes: tuple[tuple[str, str], ...] | None = None


def is_secret_name(text: str) -> bool:
    """Returns True if this is a valid name of a secret or connection."""
    return _NAME.fullmatch(text) is not None


def describe_item(name: str) -> str:
    """Returns `secret a` for `secrets.a`, and `connection a` for `connections.a`."""
    section, _, short = name.partition(".")
    return f"{section.removesuffix('s')} {short}"


def check_value(value: str, field: str = "value", subject: str = "it") -> None:
    """Raises InvalidInput if a value cannot be stored. The message does not contain the value; it
    names it as `subject`."""
    if problem := _find_problem(value):
        raise InvalidInput([Problem(f"{subject} {problem}", field=field)])


def _find_problem(value: str) -> str:
    if not value.strip():
        return "is empty"
    try:
        size = len(value.encode())
    except UnicodeEncodeError:
        return "is not valid text: encode it, for example with base64"
    if "\0" in value:
        return "contains a zero byte: encode it, for example with base64, or save it as UTF-8"
    if size > MAX_VALUE_BYTES:
        return f"has {size} bytes, and at most {MAX_VALUE_BYTES} are allowed"
    return ""


def masked_texts(name: str, value: str) -> tuple[str, ...]:
    """Returns the texts that must be masked in the output of a task that got `value`.

    `name` is the name in templates: `secrets.crm_token`, `connections.warehouse.url`. Of a URL only
    the password is masked, and host, port and user of a connection are not masked."""
    if name.startswith(SECRETS):
        return (value,)
    texts = mask_field(name.rpartition(".")[2], value)
    # The URL around a short password can also be found in base64, and in results.
    return (*texts, value) if any(map(is_short, texts)) else texts


def is_short(text: str) -> bool:
    """Returns True for a text that is so short that it also occurs by chance."""
    return len(text.strip().encode("utf-8", "surrogatepass")) < MIN_VALUE_BYTES


def is_searched_in_results(text: str) -> bool:
    """Returns True if the result of a task must not contain this secret text.

    A short text counts only if it has a letter and also a digit or a sign: words and dates also
    occur in results without the secret, and each of them would end an attempt as FAILED."""
    text = text.strip()
    if len(text.encode("utf-8", "surrogatepass")) >= _MIN_LONG_BYTES:
        return True
    if is_short(text):
        return False
    has_letter = any(character.isalpha() for character in text)
    return has_letter and any(not (each.isalpha() or each.isspace()) for each in text)


def is_line_searched_in_results(line: str) -> bool:
    """Returns True if the result of a task must not contain this line of a longer secret.

    Lines that also occur in texts without a secret do not count: boundaries of keys, plain words,
    rulers, and settings whose value is too short for a secret, such as `port: 5432`."""
    line = line.strip()
    if _PEM_BOUNDARY.fullmatch(line) or not any(map(str.isalnum, line)):
        return False
    words = line.split()
    if len(words) > 1 and all(map(str.isalpha, words)):
        return False
    setting = _SETTING.fullmatch(line)
    if setting and len(setting[1].strip("\"', ").encode("utf-8", "replace")) < MIN_VALUE_BYTES:
        return False
    return is_searched_in_results(line)


def join_body(text: str) -> str:
    """Returns the lines of a secret joined into one, without the boundaries of a key, because some
    programs write it like that. Returns "" if the secret has a single line."""
    lines = [line.strip() for line in text.strip().splitlines()]
    if len(lines) < 2:
        return ""
    return "".join(line for line in lines if not _PEM_BOUNDARY.fullmatch(line))
