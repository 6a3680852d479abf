"""The files that usually hold credentials. Grampus neither sends nor keeps one unless it is named.

This one list serves projects, single files, jobs and the working copies of notebooks.
"""

from __future__ import annotations

import re
from fnmatch import translate

#: Hidden files and folders, at any depth.
_HIDDEN = (
    ".env", ".env.*", ".env-*", ".env_*", ".env~", ".*.env", ".envrc", ".netrc", ".pgpass",
    ".my.cnf", ".pypirc", ".npmrc", ".s3cfg", ".boto", ".htpasswd", ".databrickscfg",
    ".*credentials*", ".*secret*", ".*token*", ".aws", ".azure", ".git", ".gnupg", ".kaggle",
    ".kube", ".ssh",
)  # fmt: skip
_EXAMPLES = (".env.example", ".env.sample", ".env.template")
#: What counts below any hidden folder, such as `.streamlit/secrets.toml`.
_BELOW_HIDDEN = ("*secret*", "*credentials*", "token", "stored_tokens")
#: What counts directly below one hidden folder.
_PAIRS = (".docker/config.json", ".config/gcloud", ".config/gh", ".config/rclone")

_IS_HIDDEN = re.compile("|".join(map(translate, _HIDDEN)))
_IS_BELOW_HIDDEN = re.compile("|".join(map(translate, _BELOW_HIDDEN)))


def find_credentials(path: str) -> str:
    """Returns a relative `path` up to the file or folder in it that holds credentials, or ""."""
    if not is_hidden(path):
        return ""
    names, is_below_hidden = path.lower().split("/"), False
    for depth, name in enumerate(names, 1):
        if (
            (_IS_HIDDEN.match(name) and name not in _EXAMPLES)
            or (is_below_hidden and _IS_BELOW_HIDDEN.match(name))
            or "/".join(names[:depth][-2:]) in _PAIRS
        ):
            return "/".join(path.split("/")[:depth])
        is_below_hidden = is_below_hidden or is_hidden(name)
    return ""


def is_hidden(path: str) -> bool:
    """Returns True if a name in a relative path or pattern begins with a dot.

    Only such a pattern can ask for a credential file: `conf` and `*` don't, `conf/.env` does."""
    if "/." not in f"/{path}":
        return False
    return any(name.startswith(".") and name not in (".", "..") for name in path.split("/"))
