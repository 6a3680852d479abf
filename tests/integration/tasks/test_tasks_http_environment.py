"""Tests what `http` tasks take from their environment, also in local runs."""

from __future__ import annotations

import datetime
import ipaddress
import os
import ssl
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from grampus import http as request
from grampus import sql, task, workflow
from grampus.tasks.failure import TaskFailure
from tests.integration.http_site import EVERY_BYTE, Site, ask, remove_proxies, serve


@pytest.fixture(autouse=True)
def _no_proxies(monkeypatch: pytest.MonkeyPatch) -> None:
    remove_proxies(monkeypatch)


@pytest.fixture
def site() -> Iterator[Site]:
    with serve() as running:
        yield running


@pytest.fixture
def other() -> Iterator[Site]:
    with serve() as running:
        yield running


def test_proxies_are_those_of_the_environment(
    site: Site, other: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("http_proxy", other.host)
    ask(f"{site.url}/through")
    assert other.seen[0].path == f"{site.url}/through"
    port = site.server_port
    direct = ("*", "127.0.0.1", "a, 127.0.0.0/8", f"127.0.0.1:{port}", ".0.0.1")
    for count, exceptions in enumerate(direct, 1):
        monkeypatch.setenv("NO_PROXY", exceptions)
        ask(site.url)
        assert (len(site.seen), len(other.seen)) == (count, 1), exceptions
    for count, exceptions in enumerate(("27.0.0.1", "10.0.0.0/8", "127.0.0.1:1", ""), 2):
        monkeypatch.setenv("NO_PROXY", exceptions)
        ask(site.url)
        assert len(other.seen) == count, exceptions
    monkeypatch.setenv("http_proxy", "nonsense://x")
    with pytest.raises(TaskFailure, match="the proxy for 127"):
        ask(site.url)


def _certificate(
    name: str, issuer: tuple[x509.Name, ec.EllipticCurvePrivateKey] | None = None
) -> tuple[x509.Certificate, ec.EllipticCurvePrivateKey]:
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
    by, signing = issuer or (subject, key)
    now = datetime.datetime.now(datetime.UTC)
    known = x509.SubjectKeyIdentifier.from_public_key(signing.public_key())
    usage = dict.fromkeys(
        "content_commitment key_encipherment data_encipherment key_agreement encipher_only "
        "decipher_only".split(),
        False,
    )
    builder = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(by)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - datetime.timedelta(days=1))
        .not_valid_after(now + datetime.timedelta(days=1))
        .add_extension(x509.BasicConstraints(ca=issuer is None, path_length=None), critical=True)
        .add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(known), critical=False
        )
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(
            x509.KeyUsage(
                digital_signature=True,
                key_cert_sign=issuer is None,
                crl_sign=issuer is None,
                **usage,
            ),
            critical=True,
        )
    )
    if issuer is not None:
        address = x509.IPAddress(ipaddress.ip_address("127.0.0.1"))
        builder = builder.add_extension(x509.SubjectAlternativeName([address]), critical=False)
    return builder.sign(signing, hashes.SHA256()), key


def test_an_authority_counts_that_the_environment_names(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    pem = serialization.Encoding.PEM
    authority, signing = _certificate("Own authority")
    certificate, key = _certificate("server", (authority.subject, signing))
    trusted, served = tmp_path / "authority.pem", tmp_path / "server.pem"
    trusted.write_bytes(authority.public_bytes(pem))
    private = serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    served.write_bytes(key.private_bytes(pem, *private) + certificate.public_bytes(pem))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(served)
    variables = ("SSL_CERT_FILE", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE", "SSL_CERT_DIR")
    for name in variables:
        monkeypatch.delenv(name, raising=False)
    with serve(context) as site:
        with pytest.raises(TaskFailure, match=r"CERTIFICATE_VERIFY_FAILED.*SSL_CERT_FILE"):
            ask(site.url)
        for name in variables[:3]:
            with monkeypatch.context() as patch:
                patch.setenv(name, str(trusted))
                assert ask(site.url)["status"] == 200
                patch.setenv(name, str(tmp_path / "absent.pem"))
                with pytest.raises(TaskFailure, match=f"which {name} names, cannot be used"):
                    ask(site.url)
        # OpenSSL looks for a file whose name is the hash of the subject.
        hashed = subprocess.run(
            ["openssl", "x509", "-hash", "-noout", "-in", trusted],
            capture_output=True, text=True, check=True,
        ).stdout.strip()  # fmt: skip
        (tmp_path / f"{hashed}.0").write_bytes(trusted.read_bytes())
        monkeypatch.setenv("SSL_CERT_DIR", str(tmp_path))
        assert ask(site.url)["status"] == 200


@task
def size(body: bytes) -> int:
    return len(body)


@workflow
def transfer(url: str) -> None:
    file = request("{{ params.url }}/file", name="file")
    length = size(file.body)
    rows = sql("sqlite://", "SELECT 7 AS id WHERE 7 IN :ids", params={"ids": [7]}, after=[length])
    request("{{ params.url }}/moved", method="POST", json={"id": rows[0]["id"]}, name="order")


def test_a_local_run_gets_the_same(site: Site) -> None:
    site.answers["/file"] = (200, {"Content-Type": "application/zip"}, EVERY_BYTE)
    site.answers["/moved"] = (302, {"Location": "/orders"}, b"")
    with pytest.raises(TaskFailure, match="status 302 redirects to"):
        transfer.local(url=site.url)
    assert site.seen[-1].body == b'{"id":7}'
    del site.answers["/moved"]
    assert transfer.local(url=site.url).outputs["size"] == 256


@workflow
def agent(url: str) -> None:
    request("{{ params.url }}", name="page", env={"http_proxy": "{{ params.url }}"})


def test_a_local_run_has_the_variables_of_its_task(site: Site) -> None:
    agent.local(url=site.url)
    assert site.seen[0].path == f"{site.url}/"  # Requests to a proxy contain the whole URL.
    assert "http_proxy" not in os.environ
