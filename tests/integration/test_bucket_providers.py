"""Each provider's client sends the configured credentials to a mock, which refuses them."""

import asyncio
import json
import os
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from grampus.domain.cluster.bucket import BucketUnavailable
from grampus.storage.bucket import Bucket
from grampus.storage.bucket_access import read_options


class Refusing(BaseHTTPRequestHandler):
    def do_HEAD(self):
        self.server.seen.append(f"{self.path} {self.headers['Authorization']}")
        self.send_error(403)


@pytest.fixture
def mock(monkeypatch):
    for name in list(os.environ):
        if name.startswith(("AWS_", "AZURE_", "GOOGLE_")) or name.upper().endswith("_PROXY"):
            monkeypatch.delenv(name)
    with HTTPServer(("127.0.0.1", 0), Refusing) as server:
        server.seen = []
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


def write_service_account(file, endpoint):
    key = rsa.generate_private_key(65537, 2048)
    pem = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
    account = {"private_key": pem, "private_key_id": "1", "client_email": "test@example.org"}
    file.write_text(json.dumps(account | {"gcs_base_url": endpoint}))
    return str(file)


@pytest.mark.parametrize(
    ("scheme", "options", "sent"),
    [
        ("s3", {"access_key_id": "me", "secret_access_key": "hush"}, "Credential=me/"),
        ("az", {"account_name": "me", "account_key": "hush"}, "SharedKey me:"),
        ("az", {"account_name": "me", "sas_key": "?sv=1&sig=hush"}, "sig=hush"),
        ("gs", None, "Bearer ey"),
    ],
)
def test_a_refusal_is_an_outage_and_reveals_no_key(tmp_path, mock, scheme, options, sent):
    endpoint, url = f"http://127.0.0.1:{mock.server_port}", f"{scheme}://team/prefix"
    if scheme == "gs":
        options = {"service_account": write_service_account(tmp_path / "key.json", endpoint)}
    else:
        options = options | {"endpoint": endpoint}
    file = tmp_path / "bucket.toml"
    file.write_text("".join(f'{name} = "{value}"\n' for name, value in options.items()))
    with pytest.raises(BucketUnavailable) as error:
        asyncio.run(Bucket(url, read_options(url, file)).size("object"))
    assert str(error.value) == f"the bucket {url} is unavailable: it responded with 403 Forbidden"
    (request,) = mock.seen
    assert request.startswith("/team/prefix")
    assert sent in request
