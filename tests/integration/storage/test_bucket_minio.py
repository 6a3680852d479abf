"""Workers use a real MinIO directly, with the manual's policy, encryption and versioning."""

import base64
import os
import re
import subprocess
from pathlib import Path

import pytest

from grampus.errors import Refused
from grampus.ids import content_hash
from tests.integration.storage.test_bucket_direct import cluster_on
from tests.support.looped import looped_within
from tests.support.ports import free_ports
from tests.support.waiting import until

BIN = Path(os.environ.get("MINIO_BIN", "/nonexistent"))
GUIDE = Path(__file__).parents[3] / "docs/operations/bucket.md"
URL = "s3://my-bucket/grampus"
pytestmark = [
    pytest.mark.peers,
    pytest.mark.timeout(600),
    pytest.mark.skipif(not BIN.is_dir(), reason="needs minio and mc in the folder MINIO_BIN"),
]


@pytest.fixture
def minio(tmp_path):
    """Yields its address, and a function that runs its client as the admin."""
    (port,) = free_ports(1)
    env = {
        "HOME": str(tmp_path), "PATH": os.defpath, "MINIO_UPDATE": "off", "MINIO_BROWSER": "off",
        "MINIO_ROOT_USER": "admin", "MINIO_ROOT_PASSWORD": "admin-secret",
        "MINIO_KMS_SECRET_KEY": f"key:{base64.b64encode(os.urandom(32)).decode()}",
        "MC_HOST_own": f"http://admin:admin-secret@127.0.0.1:{port}",
    }  # fmt: skip

    def mc(line, check=True):
        command = [BIN / "mc", *line.split()]
        return subprocess.run(command, env=env, cwd=tmp_path, check=check, capture_output=True)

    command = [BIN / "minio", "server", "--quiet", f"--address=127.0.0.1:{port}", "minio"]
    with subprocess.Popen(command, env=env, cwd=tmp_path) as server:
        try:
            until(lambda: mc("mb own/my-bucket", check=False).returncode == 0, every=0.5)
            yield f"http://127.0.0.1:{port}", mc
        finally:
            server.kill()


@looped_within(500)
async def test_workers_write_and_read_directly(tmp_path, minio):
    endpoint, mc = minio
    (tmp_path / "policy").write_text(re.search(r"```json\n(.*?)```", GUIDE.read_text(), re.S)[1])
    mc("admin user add own grampus grampus-secret")
    mc("admin policy create own least policy")
    mc("admin policy attach own least --user grampus")
    mc("version enable own/my-bucket")
    keys = 'access_key_id = "grampus"\nsecret_access_key = "grampus-secret"\nkms_key = "key"\n'
    with pytest.raises(Refused, match="remove /my-bucket"):
        async with cluster_on(tmp_path, f'{keys}endpoint = "{endpoint}/my-bucket"', URL):
            pass
    async with cluster_on(tmp_path, f'{keys}endpoint = "{endpoint}"', URL) as cluster:
        view = await cluster.show()
        assert (view.indirect_reason, view.direct_writes) == (None, True)
        assert "has versioning" in view.advice
        data = os.urandom(17 << 20)
        await cluster.worker("maker", data).upload(content_hash(data))
        assert await cluster.read(content_hash(data)) == data
        assert cluster.relayed == 0
        assert b"SSE-KMS" in mc("stat --recursive own/my-bucket/grampus/first/blobs").stdout
        mc("ilm rule add --noncurrent-expire-days 7 own/my-bucket")
        await cluster.elect()
        assert (await cluster.show()).advice is None
