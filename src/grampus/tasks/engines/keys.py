"""Derives one TLS key and certificate from an attempt's secret, so members exchange nothing."""

from __future__ import annotations

import base64
import datetime
import hmac
import os
import ssl

#: What precedes the seed of an Ed25519 key in PKCS #8 (RFC 8410).
_KEY_PREFIX = bytes.fromhex("302e020100300506032b657004220420")


def _seed(secret: str) -> bytes:
    return hmac.digest(secret.encode(), b"tls", "sha256")


def make_certificate(secret: str) -> str:
    """The worker calls this, because a task's environment may lack `cryptography`. Ed25519 signs
    without random numbers, so all members get the same bytes."""
    from cryptography import x509
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
    from cryptography.hazmat.primitives.serialization import Encoding

    key = Ed25519PrivateKey.from_private_bytes(_seed(secret))
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "grampus-engine")])
    always = datetime.datetime(2000, 1, 1), datetime.datetime(9999, 1, 1)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, *always)
    return builder.sign(key, None).public_bytes(Encoding.PEM).decode()


def write_key(path: str, secret: str, certificate: str) -> None:
    key, label = base64.b64encode(_KEY_PREFIX + _seed(secret)).decode(), "PRIVATE KEY"
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "w") as file:
        file.write(f"{certificate}-----BEGIN {label}-----\n{key}\n-----END {label}-----\n")


def tls_context(key_file: str, *, is_server: bool) -> ssl.SSLContext:
    """It accepts only peers with the same key."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if is_server else ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_REQUIRED
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.load_cert_chain(key_file)
    context.load_verify_locations(key_file)
    return context
