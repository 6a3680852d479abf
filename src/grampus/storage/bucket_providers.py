"""Computes obstore's configuration for each provider, from `bucket.toml` and the environment.

obstore always reads the provider's variables, and can't be told to forget one. So each function
here sets every option that chooses the address or the credentials, even to its default.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any

from grampus.errors import Refused

_ADDRESS = re.compile(
    r"https?://(?:[\w.-]+|\[[0-9a-fA-F:]+\])(?::\d{1,5})?(?:/[\w./-]*)?", re.ASCII
)
_NAME = re.compile(r"[\w-]+", re.ASCII)
#: The options that obstore has other names for, and two of those names.
_OWN_S3_OPTIONS = ("addressing", "encryption", "kms_key")
ENCRYPTION, KMS_KEY = "aws_server_side_encryption", "aws_sse_kms_key_id"


@dataclass(frozen=True)
class BucketOptions:
    #: For obstore.
    config: dict[str, str] = field(default_factory=dict, repr=False)
    #: Where requests go, and the variable that says so, if any. None for a folder.
    endpoint: str | None = None
    #: The kind of credential, in words. None for a folder.
    credentials: str | None = None
    #: Whether obstore must use the S3 keys in `config`, and add no token from the environment.
    has_own_keys: bool = False
    #: Additional certificate authorities, as PEM.
    ca: bytes = field(default=b"", repr=False)
    #: Whether workers may get links to objects.
    direct_access: bool = False


@dataclass(frozen=True)
class Sources:
    """The places that an option can come from."""

    file: Path
    options: Mapping[str, str]
    env: Mapping[str, str]

    def variable(self, *names: str) -> str:
        """Returns the first of these variables that is set, or ""."""
        return next((name for name in names if self.env.get(name)), "")

    def is_on(self, variable: str) -> bool:
        return self.env.get(variable, "").lower() in ("1", "true", "on", "yes", "y")

    def name(self, option: str, *variables: str) -> str:
        return self._find(option, variables, _NAME, "a name with only letters, digits and -")[0]

    def choice(self, option: str, *allowed: str) -> str:
        return self._find(option, (), re.compile("|".join(allowed)), " or ".join(allowed))[0]

    def address(self, option: str, *variables: str) -> tuple[str, str]:
        """Returns the address or "", and a remark if it comes from a variable."""
        return self._find(
            option, variables, _ADDRESS, "an address such as https://s3.example.org:9000"
        )

    def _find(
        self, option: str, variables: tuple[str, ...], form: re.Pattern[str], wanted: str
    ) -> tuple[str, str]:
        if option in self.options:
            value, where, remark = self.options[option], f"{option} in {self.file}", ""
        elif variable := self.variable(*variables):
            value, remark = self.env[variable], f" (from {variable})"
            where = f"{variable}, which applies because {self.file} has no {option},"
        else:
            return "", ""
        if not form.fullmatch(value):
            raise Refused(f"{where} must be {wanted}")
        return value, remark


def configure_s3(bucket: str, given: Sources) -> BucketOptions:
    region = given.name("region", "AWS_REGION", "AWS_DEFAULT_REGION") or "us-east-1"
    endpoint, remark = given.address(
        "endpoint", "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"
    )
    # These two variables count only where they can't lead to another bucket.
    is_virtual = given.is_on("AWS_VIRTUAL_HOSTED_STYLE_REQUEST")
    zone = re.search(r"--([a-z0-9-]+?)--xa?-s3$", bucket) if given.is_on("AWS_S3_EXPRESS") else None
    if addressing := given.choice("addressing", "path", "virtual"):
        is_virtual = addressing == "virtual"
    if endpoint:
        scheme, _, host = endpoint.partition("://")
        if addressing == "virtual" and not host.startswith(f"{bucket}."):
            endpoint = f"{scheme}://{bucket}.{host}"
        is_virtual = is_virtual and endpoint.startswith(f"{scheme}://{bucket}.")
    elif zone:
        endpoint, is_virtual = f"https://{bucket}.s3express-{zone[1]}.{region}.amazonaws.com", True
    else:
        endpoint = f"https://{bucket + '.' if is_virtual else ''}s3.{region}.{_aws_domain(region)}"
    config = {
        **{name: value for name, value in given.options.items() if name not in _OWN_S3_OPTIONS},
        **_encryption(given),
        "region": region,
        "endpoint": endpoint,
        "aws_endpoint_url_s3": endpoint,
        "virtual_hosted_style_request": str(is_virtual).lower(),
        "s3_express": str(bool(zone)).lower(),
        "skip_signature": "false",
        "disable_bulk_delete": "true",  # Grampus deletes one object at a time.
    }
    if not given.options.keys() >= {"access_key_id", "secret_access_key"}:
        return BucketOptions(config, endpoint + remark, _s3_role(given))
    credentials, key = f"the access key in {given.file.name}", config["access_key_id"]
    # A token is valid only with the key that it was issued for.
    is_for_this_key = given.env.get("AWS_ACCESS_KEY_ID", "") in ("", key)
    if "session_token" not in config and is_for_this_key and given.variable("AWS_SESSION_TOKEN"):
        config["session_token"] = given.env["AWS_SESSION_TOKEN"]
        credentials += ", with AWS_SESSION_TOKEN"
    return BucketOptions(config, endpoint + remark, credentials, has_own_keys=True)


def _encryption(given: Sources) -> dict[str, str]:
    kind = given.choice("encryption", "AES256", "aws:kms", "aws:kms:dsse")
    if not (key := given.options.get("kms_key")):
        return {ENCRYPTION: kind} if kind else {}
    if kind == "AES256":
        raise Refused(f'kms_key in {given.file} needs encryption = "aws:kms"')
    return {ENCRYPTION: kind or "aws:kms", KMS_KEY: key}


@cache
def _aws_domain(region: str) -> str:
    """Some regions, such as China's, have a domain of their own."""
    with suppress(ImportError):
        from botocore.loaders import Loader

        for partition in Loader().load_data("partitions")["partitions"]:
            if re.match(partition["regionRegex"], region):
                return str(partition["outputs"]["dnsSuffix"])
    return "amazonaws.com"


def endpoint_advice(url: str, options: BucketOptions) -> str:
    """Returns advice for a bucket that can't be used, if its endpoint looks mistaken."""
    bucket = url.removeprefix("s3://").partition("/")[0]
    if options.config.get("virtual_hosted_style_request") != "false":
        return ""
    address = options.config["endpoint"].partition("://")[2].rstrip("/")
    if address.endswith(f"/{bucket}"):
        return f". The endpoint ends with the bucket's name: remove /{bucket} from it"
    if address.startswith(f"{bucket}."):
        return '. The endpoint begins with the bucket\'s name: set addressing = "virtual"'
    return ""


def _s3_role(given: Sources) -> str:
    """Says what obstore picks for `instance_role`."""
    if variable := given.variable("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        return f"an access key (from {variable})"
    if given.variable("AWS_WEB_IDENTITY_TOKEN_FILE") and given.variable("AWS_ROLE_ARN"):
        return f"a web identity for {given.env['AWS_ROLE_ARN']}"
    if variable := given.variable(
        "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI"
    ):
        return f"the container's role (from {variable})"
    return "the instance's role"


def configure_gcs(bucket: str, given: Sources) -> BucketOptions:
    config = {"skip_signature": "false"}
    if path := given.options.get("service_account"):
        # No option overrides these two.
        for variable in ("GOOGLE_BEARER_TOKEN", "GOOGLE_SERVICE_ACCOUNT_KEY"):
            if variable in given.env:
                raise Refused(
                    f"{variable} conflicts with service_account in {given.file}: remove it from the"
                    " server's environment"
                )
        config["service_account"] = path
        key, credentials = _read_gcs_key(path), f"the service account in {path}"
    else:
        key, credentials = _gcs_role(given)
    if "endpoint" not in given.options and (own := key.get("gcs_base_url")):
        endpoint, remark = str(own), " (from the key file)"
    else:
        endpoint, remark = given.address("endpoint", "GOOGLE_BASE_URL")
    config["base_url"] = endpoint = endpoint.rstrip("/") or "https://storage.googleapis.com"
    return BucketOptions(config, endpoint + remark, credentials)


def _gcs_role(given: Sources) -> tuple[dict[str, Any], str]:
    """Returns the key that obstore picks for `instance_role`, if any, and says what it is."""
    if given.variable("GOOGLE_BEARER_TOKEN"):
        return {}, "a token (from GOOGLE_BEARER_TOKEN)"
    if variable := given.variable("GOOGLE_SERVICE_ACCOUNT_KEY"):
        key = _parse_gcs_key(given.env[variable], variable)
        return key, f"a service account (from {variable})"
    if variable := given.variable(
        "GOOGLE_SERVICE_ACCOUNT", "GOOGLE_SERVICE_ACCOUNT_PATH", "SERVICE_ACCOUNT"
    ):
        return _read_gcs_key(given.env[variable]), f"a service account (from {variable})"
    usual = f"{given.env.get('HOME', '')}/.config/gcloud/application_default_credentials.json"
    path = given.env.get("GOOGLE_APPLICATION_CREDENTIALS", usual)
    if path == usual and not os.path.exists(usual):
        return {}, "the instance's service account"
    _read_gcs_key(path, "authorized_user")
    return {}, f"the application default credentials in {path}"


def _read_gcs_key(path: str, *other_types: str) -> dict[str, Any]:
    try:
        return _parse_gcs_key(Path(path).read_text(errors="replace"), path, *other_types)
    except OSError as error:
        raise Refused(f"the key file {path} can't be read: {error.strerror}") from None


def _parse_gcs_key(text: str, where: str, *other_types: str) -> dict[str, Any]:
    try:
        key = json.loads(text)
    except ValueError:
        key = None
    if not isinstance(key, dict):
        raise Refused(f"{where} isn't the JSON key of a service account")
    if key.get("type", "service_account") not in ("service_account", *other_types):
        raise Refused(
            f"{where} has credentials of the type {key['type']}, which Grampus can't use. Set"
            " service_account to the JSON key of a service account. On Google Cloud, you can"
            " instead set instance_role = true and use no file"
        )
    return key


def configure_azure(container: str, given: Sources) -> BucketOptions:
    account = given.name("account_name", "AZURE_STORAGE_ACCOUNT_NAME")
    if not account:
        raise Refused(f"{given.file} doesn't name the storage account: set account_name")
    endpoint, remark = given.address("endpoint", "AZURE_STORAGE_ENDPOINT", "AZURE_ENDPOINT")
    endpoint = endpoint or f"https://{account}.blob.core.windows.net"
    config = {
        **given.options,
        "account_name": account,
        "endpoint": endpoint,
        "use_emulator": "false",
        "skip_signature": "false",
    }
    if "account_key" in config:
        config["credential_type"] = "access_key"
        credentials = f"the account key in {given.file.name}"
    elif config.keys() >= {"client_id", "client_secret", "tenant_id"}:
        authority, origin = given.address(
            "authority_host", "AZURE_STORAGE_AUTHORITY_HOST", "AZURE_AUTHORITY_HOST"
        )
        config["authority_host"] = authority = authority or "https://login.microsoftonline.com"
        config["credential_type"] = "client_secret"
        credentials = f"the client secret in {given.file.name}, sent to {authority}{origin}"
    elif "sas_key" in config:
        config["credential_type"] = "sas_token"
        credentials = f"the SAS key in {given.file.name}"
    else:
        credentials = _azure_role(given)
    return BucketOptions(config, endpoint + remark, credentials)


def _azure_role(given: Sources) -> str:
    """Says what obstore picks for `instance_role`."""
    if (chosen := given.env.get("AZURE_CREDENTIAL_TYPE", "auto")) != "auto":
        return f"{chosen} (from AZURE_CREDENTIAL_TYPE)"
    kinds = {
        "a Fabric token": ["FABRIC_SESSION_TOKEN"],
        "a token": ["STORAGE_TOKEN"],
        "an account key": ["STORAGE_ACCOUNT_KEY", "STORAGE_ACCESS_KEY", "STORAGE_MASTER_KEY"],
        "a workload identity": ["FEDERATED_TOKEN_FILE"],
        "a client secret": ["CLIENT_SECRET", "STORAGE_CLIENT_SECRET"],
        "a SAS key": ["STORAGE_SAS_KEY", "STORAGE_SAS_TOKEN"],
    }
    for kind, names in kinds.items():
        if variable := given.variable(*(f"AZURE_{name}" for name in names)):
            return f"{kind} (from {variable})"
    return "the Azure CLI's login" if given.is_on("AZURE_USE_AZURE_CLI") else "a managed identity"
