"""Hides secrets in what nodes report. Nodes shouldn't log any, but an error can quote one."""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import lru_cache

from grampus.domain.secrets.named_values import hide_arguments
from grampus.domain.secrets.secret import SECRETS
from grampus.domain.secrets.url_passwords import HIDDEN, hide_passwords
from grampus.tasks.masking.masks import Masks

#: Credentials that the vault doesn't have, and that can be recognized by their form.
_CREDENTIAL = re.compile(
    r"grampus_[a-z2-7]{12}_[a-z2-7]{40}"
    r"|(?:grampus-join\.|grampus_hook_|whsec_|Bearer |Basic )[\w.+/=~-]{16,}"
    r"|-----BEGIN [A-Z ]{0,20}PRIVATE KEY-----[^-]*"
)
#: The tokens of services and attempts end with a number and a signature.
_SIGNED = re.compile(r"(\.\d{1,20}\.)[\w-]{43}(?![\w-])")
#: The query of a URL can be a signature, and its user can be a token.
_QUERY = re.compile(r"(https?://[^\s?]{1,2000}\?)[^\s'\")]+")
_USER = re.compile(r"(https?://)[^\s/@]{1,2000}(?=@)")


class Redaction:
    def __init__(self, secrets: Iterable[str]) -> None:
        self._masks = Masks({f"{SECRETS}{n}": text for n, text in enumerate(secrets)})
        # Most nodes have the same settings.
        self._cached_text = lru_cache(1024)(self.text)

    def text(self, text: str) -> str:
        text = _CREDENTIAL.sub(HIDDEN, self._masks.mask_text(text))
        for pattern in (_SIGNED, _QUERY, _USER):
            text = pattern.sub(rf"\1{HIDDEN}", text)
        return "\n".join(hide_arguments(hide_passwords(line)) for line in text.split("\n"))

    def document(self, value: object) -> object:
        """Hides the secrets in all texts of a JSON value."""
        match value:
            case str():
                return self._cached_text(value)
            case dict():
                return {name: self.document(item) for name, item in value.items()}
            case list() | tuple():
                return [self.document(item) for item in value]
        return value
