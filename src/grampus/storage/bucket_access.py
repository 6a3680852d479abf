"""Checks the URL of a bucket, and reads the server's credentials for it.

Without credentials, obstore asks the cloud's metadata service. `read_options` therefore returns
only complete credentials, unless the file opts in to that with `instance_role`.
"""

from __future__ import annotations

import os
import re
import tomllib
from dataclasses import replace
from pathlib import Path

from grampus.errors import InvalidInput, Refused, UsageError
from grampus.storage.bucket_providers import (
    BucketOptions,
    Sources,
    configure_azure,
    configure_gcs,
    configure_s3,
)
from grampus.system.text_files import decode_text

#: The options of which each provider needs one complete group.
_CREDENTIALS: dict[str, list[tuple[str, ...]]] = {
    "s3": [("access_key_id", "secret_access_key")],
    "gs": [("service_account",)],
    "az": [("account_key",), ("sas_key",), ("client_id", "client_secret", "tenant_id")],
    "file": [("shared_folder",)],
}
_OTHER_OPTIONS = {
    "s3": ("region", "endpoint", "session_token", "ca", "addressing", "encryption", "kms_key"),
    "gs": ("endpoint", "ca"),
    "az": ("account_name", "endpoint", "authority_host", "ca"),
    "file": (),
}
_PROVIDERS = {"s3": configure_s3, "gs": configure_gcs, "az": configure_azure}
SECRET_OPTIONS = ("secret_access_key", "session_token", "account_key", "sas_key", "client_secret")
_URL = re.compile(r"(?:(?:s3|gs|az)://[a-z0-9][a-z0-9._-]*|file://(?=/))(?:/[\w.=+-]+)*", re.ASCII)


def check_url(url: str) -> str:
    """Returns the URL without a final slash. The error doesn't repeat it, as it may hold a key."""
    url = url.removesuffix("/")
    if len(url) > 500 or not _URL.fullmatch(url) or {".", ".."} & set(url.split("/")):
        raise UsageError(
            "that isn't a bucket URL: use s3://BUCKET/PREFIX, gs://BUCKET/PREFIX,"
            " az://CONTAINER/PREFIX or file:///FOLDER, with only letters, digits and ._-=+ in the"
            " prefix. Keys and endpoints belong in each server's bucket.toml"
        )
    return url


def read_options(url: str, file: Path) -> BucketOptions:
    """Returns the whole configuration for a checked URL. Raises Refused."""
    scheme, _, location = url.partition("://")
    groups = _CREDENTIALS[scheme]
    needed = ", or ".join(" and ".join(group) for group in groups)
    if scheme != "file":
        needed += ", or instance_role = true"
    try:
        options = tomllib.loads(decode_text(file.read_bytes(), str(file)))
    except FileNotFoundError:
        raise Refused(f"{file} doesn't exist: create it, and set {needed}") from None
    except InvalidInput as error:
        raise Refused(str(error)) from None
    except (OSError, ValueError) as error:
        raise Refused(f"{file} can't be read: {error}") from None
    uses_role = scheme != "file" and options.pop("instance_role", False)
    direct_access = options.pop("direct_access", scheme != "file")
    for name, flag in (("instance_role", uses_role), ("direct_access", direct_access)):
        if not isinstance(flag, bool):
            raise Refused(f"{name} in {file} must be true or false, without quotes")
    allowed = [*(name for group in groups for name in group), *_OTHER_OPTIONS[scheme]]
    for name, value in options.items():
        if name not in allowed:
            names = ", ".join([*allowed, "direct_access"])
            raise Refused(f"{file} sets {name}, but {scheme}:// takes only {names}")
        if not (isinstance(value, str) and value.strip() and value.isprintable()):
            raise Refused(f"{name} in {file} must be one line of text")
    if not uses_role and not any(options.keys() >= set(group) for group in groups):
        raise Refused(f"{file} has no complete credentials: set {needed}")
    if scheme == "file":
        if not Path(location).is_relative_to(options["shared_folder"]):
            raise Refused(f"{location} isn't inside the shared_folder that {file} names")
        return BucketOptions(options, direct_access=direct_access)
    ca = _read_authorities(scheme, file, options.pop("ca", ""))
    given = Sources(file, options, os.environ)
    configured = _PROVIDERS[scheme](location.partition("/")[0], given)
    return replace(configured, ca=ca, direct_access=direct_access)


def _read_authorities(scheme: str, file: Path, path: str) -> bytes:
    where = f"ca in {file}"
    if not path:
        path, where = os.environ.get("AWS_CA_BUNDLE", ""), "AWS_CA_BUNDLE"
        if scheme != "s3" or not os.path.isfile(path):
            return b""
        path = os.path.abspath(path)
    try:
        pem = (file.parent / path).read_bytes()
    except OSError as error:
        raise Refused(f"{where} names {path}, which can't be read: {error.strerror}") from None
    if b"-----BEGIN CERTIFICATE-----" not in pem:
        raise Refused(f"{where} names {path}, which has no certificate in PEM format")
    return pem
