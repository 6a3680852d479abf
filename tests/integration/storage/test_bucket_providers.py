"""Each provider's client talks to a mock, at the address and with the keys of `bucket.toml`."""

import asyncio
import json
import os
import socket
import ssl
import threading
import traceback
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, HTTPServer
from ipaddress import ip_address

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from grampus.domain.cluster.bucket import BucketUnavailable
from grampus.errors import Refused
from grampus.storage.bucket import PART_BYTES, Bucket
from grampus.storage.bucket_access import read_options
from grampus.storage.bucket_http import BucketHttp, RequestFailed

KEYS = {"access_key_id": "me", "secret_access_key": "hush"}


class Store(BaseHTTPRequestHandler):
    """Refuses lookups, throttles on request, and has no bulk deletion."""

    def do_HEAD(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.seen.append(f"{self.command} {self.path} {self.headers} {body[:300]}")
        status, text = 200, ""
        if self.server.refusal:
            status, code = self.server.refusal
            text = f"<Error><Code>{code}</Code></Error>"
        elif len(body) > self.server.body_limit:
            status, text = 413, "<html>Request Entity Too Large</html>"
        elif self.server.throttled and (self.command == "HEAD" or "partNumber=2" in self.path):
            self.server.throttled -= 1
            status, text = 503, "<Error><Code>SlowDown</Code></Error>"
        elif self.command == "HEAD" or "oauth2" in self.path:
            status = 403
        elif "?delete" in self.path:
            status = 501
        elif self.path == "/role":
            text = json.dumps(
                {"AccessKeyId": "role", "SecretAccessKey": "s", "Token": "t"}
                | {"Expiration": "2999-01-01T00:00:00Z"}
            )
        elif self.command == "POST":
            text = "<Result><UploadId>1</UploadId><ETag>e</ETag></Result>"
        self.send_response_only(status)
        self.send_header("ETag", "e")
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode() if self.command != "HEAD" else b"")

    do_GET = do_PUT = do_POST = do_DELETE = do_HEAD


@contextmanager
def serving(tls=None):
    with HTTPServer(("127.0.0.1", 0), Store) as server:
        server.seen, server.throttled = [], 0
        server.refusal, server.body_limit = None, PART_BYTES
        server.url = f"http{'s' if tls else ''}://127.0.0.1:{server.server_port}"
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield server
        finally:
            server.shutdown()


@pytest.fixture(autouse=True)
def empty_environment(monkeypatch):
    for name in list(os.environ):
        if name.startswith(("AWS_", "AZURE_", "GOOGLE_")) or name.upper().endswith("_PROXY"):
            monkeypatch.delenv(name)


@pytest.fixture
def mock():
    with serving() as server:
        yield server


def write_options(folder, options):
    file = folder / "bucket.toml"
    file.write_text("".join(f"{name} = {json.dumps(value)}\n" for name, value in options.items()))
    return file


def connect(folder, scheme, options):
    url = f"{scheme}://team/prefix"
    return Bucket(url, read_options(url, write_options(folder, options)))


def failure_of_lookup(bucket):
    with pytest.raises(BucketUnavailable) as error:
        asyncio.run(bucket.size("object"))
    return str(error.value).removeprefix(f"the bucket {bucket.url} is unavailable: ")


def set_variables(monkeypatch, text):
    for pair in text.split():
        monkeypatch.setenv(*pair.split("=", 1))


def write_service_account(file, endpoint):
    key = rsa.generate_private_key(65537, 2048)
    pem = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
    account = {"private_key": pem, "private_key_id": "1", "client_email": "test@example.org"}
    file.write_text(json.dumps(account | {"gcs_base_url": endpoint}))
    return str(file)


@pytest.mark.parametrize(
    ("scheme", "options", "sent"),
    [
        ("s3", KEYS, "Credential=me/"),
        ("az", {"account_name": "me", "account_key": "hush"}, "SharedKey me:"),
        ("az", {"account_name": "me", "sas_key": "?sv=1&sig=hush"}, "sig=hush"),
        ("az", {"account_name": "me", "client_id": "c", "client_secret": "hush"}, "secret=hush"),
        ("gs", None, "Bearer ey"),
    ],
)
def test_the_file_wins_and_a_refusal_reveals_no_key(
    tmp_path, monkeypatch, mock, scheme, options, sent
):
    other = f"{mock.url}/other"
    set_variables(
        monkeypatch,
        f"""AWS_ENDPOINT_URL_S3={other} AWS_ENDPOINT_URL={other} AWS_BUCKET=other
        AWS_ACCESS_KEY_ID=other AWS_SECRET_ACCESS_KEY=other AWS_SESSION_TOKEN=other
        AWS_VIRTUAL_HOSTED_STYLE_REQUEST=true AWS_S3_EXPRESS=true AWS_SKIP_SIGNATURE=true
        AWS_PROXY_URL={mock.url} AZURE_PROXY_URL={mock.url} GOOGLE_PROXY_URL={mock.url}
        AZURE_STORAGE_ENDPOINT={other} AZURE_STORAGE_TOKEN=other AZURE_SKIP_SIGNATURE=true
        AZURE_STORAGE_ACCOUNT_KEY=otherkey AZURE_STORAGE_ACCOUNT_NAME=other
        AZURE_STORAGE_USE_EMULATOR=true AZURITE_BLOB_STORAGE_URL={other}
        AZURE_AUTHORITY_HOST={other} AZURE_MSI_ENDPOINT={other}
        GOOGLE_BASE_URL={other} GOOGLE_SERVICE_ACCOUNT=other GOOGLE_SKIP_SIGNATURE=true""",
    )
    if scheme == "gs":
        options = {"service_account": write_service_account(tmp_path / "key.json", mock.url)}
    else:
        options = options | {"endpoint": mock.url}
    if "client_id" in options:
        options |= {"tenant_id": "prefix", "authority_host": f"{mock.url}/team"}
    assert (
        failure_of_lookup(connect(tmp_path, scheme, options)) == "it responded with 403 Forbidden"
    )
    assert mock.seen
    for request in mock.seen:
        assert request.split()[1].startswith("/team/prefix")
        assert sent in request
        assert "other" not in request


@pytest.mark.parametrize(
    ("status", "code", "advice"),
    [
        (403, "RequestTimeTooSkewed", "clock"),
        (400, "ExpiredToken", "session_token"),
        (403, "SignatureDoesNotMatch", "secret_access_key"),
        (403, "AllAccessDisabled", ""),
    ],
)
def test_a_refused_lookup_names_the_cause(tmp_path, mock, status, code, advice):
    mock.refusal = status, code
    failure = failure_of_lookup(connect(tmp_path, "s3", KEYS | {"endpoint": mock.url}))
    assert failure.startswith(f"it responded with {status} {code}")
    assert advice in failure


def test_the_check_notices_a_proxy_with_the_default_limit_of_nginx(tmp_path, mock):
    mock.body_limit = 1 << 20
    with pytest.raises(BucketUnavailable, match=r"413 .* client_max_body_size"):
        asyncio.run(connect(tmp_path, "s3", KEYS | {"endpoint": mock.url}).check("checks"))


def test_options_that_the_file_omits_come_from_the_environment(tmp_path, monkeypatch, mock):
    set_variables(
        monkeypatch, f"AWS_ENDPOINT_URL={mock.url} AWS_REGION=eu-1 AWS_SESSION_TOKEN=mine"
    )
    assert "403" in failure_of_lookup(connect(tmp_path, "s3", KEYS))
    assert "/eu-1/s3/" in mock.seen[0]
    assert "security-token: mine" in mock.seen[0]
    monkeypatch.setenv("AWS_ENDPOINT_URL", "host:9000")
    with pytest.raises(Refused, match=r"AWS_ENDPOINT_URL, .* must be an address"):
        connect(tmp_path, "s3", KEYS)


def test_a_role_comes_from_the_environment(tmp_path, monkeypatch, mock):
    (tmp_path / "token").write_text("token")
    set_variables(
        monkeypatch,
        f"""AWS_METADATA_ENDPOINT={mock.url} AWS_CONTAINER_CREDENTIALS_FULL_URI={mock.url}/role
        AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE={tmp_path}/token""",
    )
    bucket = connect(tmp_path, "s3", {"instance_role": True, "endpoint": mock.url})
    assert "403" in failure_of_lookup(bucket)
    assert "Credential=role/" in mock.seen[-1]
    assert bucket.options.credentials.startswith("the container's role")


def test_throttling_delays_an_upload_but_no_lookup(tmp_path, mock):
    bucket = connect(tmp_path, "s3", KEYS | {"endpoint": mock.url})
    (tmp_path / "blob").write_bytes(bytes(PART_BYTES + 1))
    mock.throttled = 10
    assert "503" in failure_of_lookup(bucket)
    assert mock.throttled == 5
    asyncio.run(bucket.put("object", tmp_path / "blob"))
    assert mock.throttled == 0
    assert sum("partNumber=1" in request for request in mock.seen) == 1


def test_a_blocking_read_uses_the_same_keys(tmp_path, mock):
    with pytest.raises(BucketUnavailable):  # The mock ignores ranges.
        next(connect(tmp_path, "s3", KEYS | {"endpoint": mock.url}).pieces("object", 1))
    assert "Credential=me/" in mock.seen[0]


def test_a_store_needs_no_bulk_deletion(tmp_path, mock):
    asyncio.run(connect(tmp_path, "s3", KEYS | {"endpoint": mock.url}).delete("object"))
    assert mock.seen[0].startswith("DELETE /team/prefix/object ")


@pytest.fixture
def private_mock(tmp_path):
    """A store whose certificate is signed by the authority in `ca.pem`."""
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)

    def certificate(subject, extension):
        issuer, name = (x509.Name.from_rfc4514_string(f"CN={each}") for each in ("ca", subject))
        builder = x509.CertificateBuilder(
            issuer, name, key.public_key(), 1, now - timedelta(1), now + timedelta(1)
        )
        return (
            builder.add_extension(extension, False).sign(key, SHA256()).public_bytes(Encoding.PEM)
        )

    (tmp_path / "ca.pem").write_bytes(certificate("ca", x509.BasicConstraints(True, None)))
    address = x509.SubjectAlternativeName([x509.IPAddress(ip_address("127.0.0.1"))])
    private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    (tmp_path / "store.pem").write_bytes(certificate("store", address) + private)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "store.pem")
    with serving(tls) as server:
        yield server


def test_a_worker_trusts_the_authority_that_comes_with_its_link(tmp_path, private_mock):
    async def read(ca):
        bucket, http = connect(tmp_path, "s3", KEYS | {"endpoint": private_mock.url}), BucketHttp()
        try:
            return await http.send("GET", await bucket.link("object"), {}, ca=ca)
        finally:
            await http.close()

    with pytest.raises(RequestFailed, match="certificate isn't trusted") as error:
        asyncio.run(read(b""))
    assert "X-Amz" not in "".join(traceback.format_exception(error.value))
    assert asyncio.run(read((tmp_path / "ca.pem").read_bytes())).etag == "e"


@pytest.mark.parametrize(("port", "signed"), [("", ""), (":443", ""), (":80", ":80")])
def test_the_host_header_is_the_signed_one(tmp_path, monkeypatch, private_mock, port, signed):
    found = socket.getaddrinfo(*private_mock.server_address, type=socket.SOCK_STREAM)
    monkeypatch.setattr(socket, "getaddrinfo", lambda *asked: found)
    handler, hosts = private_mock.RequestHandlerClass, []
    get = handler.do_GET
    monkeypatch.setattr(handler, "do_GET", lambda it: hosts.append(it.headers["host"]) or get(it))
    http, ca = BucketHttp(), (tmp_path / "ca.pem").read_bytes()
    asyncio.run(http.send("GET", f"https://127.0.0.1{port}/object", {}, ca=ca))
    asyncio.run(http.close())
    assert hosts == [f"127.0.0.1{signed}"]


@pytest.mark.parametrize("kind", ["account_key", "sas_key", "service_account"])
def test_a_link_contains_no_key(tmp_path, mock, kind):
    options = {"account_name": "me", "endpoint": mock.url, "account_key": "hush"}
    if kind == "sas_key":
        options = {"account_name": "me", "endpoint": mock.url, "sas_key": "?sv=1&sig=hush"}
    elif kind == "service_account":
        options = {kind: write_service_account(tmp_path / "key.json", mock.url)}
    link = connect(tmp_path, "gs" if kind == "service_account" else "az", options).link("object")
    if kind == "sas_key":
        with pytest.raises(BucketUnavailable):
            asyncio.run(link)
    else:
        url = asyncio.run(link)
        assert (url.startswith(mock.url), "sig" in url.lower(), "hush" in url) == (
            True,
            True,
            False,
        )


def test_a_private_authority(tmp_path, monkeypatch, private_mock):
    options = KEYS | {"endpoint": private_mock.url}
    assert "set ca in bucket.toml" in failure_of_lookup(connect(tmp_path, "s3", options))
    assert "403" in failure_of_lookup(connect(tmp_path, "s3", options | {"ca": "ca.pem"}))
    monkeypatch.setenv("AWS_CA_BUNDLE", str(tmp_path / "ca.pem"))
    assert "403" in failure_of_lookup(connect(tmp_path, "s3", options))


def test_a_web_identity_is_exchanged_for_keys(tmp_path, monkeypatch, private_mock):
    (tmp_path / "token").write_text("pod-token")
    set_variables(
        monkeypatch,
        f"""AWS_METADATA_ENDPOINT={private_mock.url} AWS_ENDPOINT_URL_STS={private_mock.url}/oauth2
        AWS_ROLE_ARN=arn:writer AWS_WEB_IDENTITY_TOKEN_FILE={tmp_path}/token""",
    )
    options = {"instance_role": True, "endpoint": private_mock.url, "ca": "ca.pem"}
    bucket = connect(tmp_path, "s3", options)
    assert "403" in failure_of_lookup(bucket)
    assert "WebIdentityToken=pod-token" in private_mock.seen[0]
    assert bucket.options.credentials == "a web identity for arn:writer"


@pytest.mark.parametrize(
    ("options", "variable", "error"),
    [
        ({"service_account": "key.json"}, "", "of the type external_account"),
        ({"instance_role": True}, "GOOGLE_APPLICATION_CREDENTIALS=key.json", "external_account"),
        ({"service_account": "key.json"}, "GOOGLE_BEARER_TOKEN=t", "GOOGLE_BEARER_TOKEN conflicts"),
    ],
)
def test_unusable_credentials_for_gcs_are_refused(tmp_path, monkeypatch, options, variable, error):
    monkeypatch.chdir(tmp_path)
    set_variables(monkeypatch, variable)
    (tmp_path / "key.json").write_text('{"type": "external_account"}')
    with pytest.raises(Refused, match=error):
        read_options("gs://team", write_options(tmp_path, options))
