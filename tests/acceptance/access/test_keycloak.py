"""Single sign-on at a real Keycloak, set up as in the guide. Maven downloads it, once."""

from __future__ import annotations

import html
import json
import os
import re
import shutil
import signal
import subprocess
import tarfile
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from urllib.parse import parse_qsl

import httpx
import pytest

from tests.support.ports import free_port
from tests.support.processes.node import Ground, until

pytestmark = [pytest.mark.peers, pytest.mark.keycloak, pytest.mark.timeout(900)]

VERSION = "26.5.6"
SECRET, PASSWORD = "a secret: with + and %", "the password at the provider"
#: Seconds. A busy machine needs minutes to start Keycloak.
PATIENCE = 700
MAPPER = {
    "name": "groups",
    "protocol": "openid-connect",
    "protocolMapper": "oidc-group-membership-mapper",
    # Not in the ID token, so that the userinfo endpoint is tested too.
    "config": {"claim.name": "groups", "full.path": "true", "userinfo.token.claim": "true"},
}
REALM = {
    "realm": "team",
    "enabled": True,
    "groups": [{"name": "data", "subGroups": [{"name": "etl"}]}],
    "clients": [{"clientId": "grampus", "secret": SECRET, "protocolMappers": [MAPPER]}],
    "users": [
        {
            "username": "anna", "enabled": True, "groups": ["/data/etl"], "firstName": "A",
            "lastName": "B", "email": "anna@example.org",
            "credentials": [{"type": "password", "value": PASSWORD}],
        }
    ],
}  # fmt: skip


@pytest.fixture
def keycloak(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    if not shutil.which("mvn"):
        pytest.skip("Keycloak needs Maven and Java")
    folder, port = tmp_path_factory.mktemp("keycloak"), free_port()
    artifact = f"-Dartifact=org.keycloak:keycloak-quarkus-dist:{VERSION}:tar.gz"
    subprocess.run(
        ["mvn", "-q", "-B", "dependency:copy", artifact, f"-DoutputDirectory={folder}"],
        cwd=folder, check=True, timeout=PATIENCE,
    )  # fmt: skip
    with tarfile.open(next(folder.glob("*.tar.gz"))) as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall(folder)
    home, url = folder / f"keycloak-{VERSION}", f"http://127.0.0.1:{port}"
    (home / "data/import").mkdir(parents=True)
    (home / "data/import/team.json").write_text(json.dumps(REALM))
    admin = {"KC_BOOTSTRAP_ADMIN_USERNAME": "admin", "KC_BOOTSTRAP_ADMIN_PASSWORD": PASSWORD}
    options = ["--import-realm", "--http-host=127.0.0.1", f"--http-port={port}"]
    with (log := folder / "log").open("w") as output:
        process = subprocess.Popen(
            [home / "bin/kc.sh", "start-dev", *options],
            env=os.environ | admin | {"JAVA_OPTS_APPEND": "-XX:TieredStopAtLevel=1"},
            stdout=output, stderr=output, start_new_session=True,
        )  # fmt: skip

    def is_ready() -> bool:
        assert process.poll() is None, log.read_text()
        return "Listening on" in log.read_text()

    try:
        until(is_ready, PATIENCE, every=1)
        yield url
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        shutil.rmtree(folder)


def log_in(page: str) -> httpx.Response:
    """Does what a new browser and its user do. Returns the last answer of Grampus."""
    with httpx.Client(timeout=120, trust_env=False) as browser:
        started = browser.post(f"{page}/api/v1/login/sso", json={"page": page})
        assert started.status_code == 200, started.text
        form = browser.get(started.json()["url"])
        (action,) = re.findall(r'<form[^>]* action="([^"]+)"', form.text)
        # Browsers send `Secure` cookies to loopback, and httpx doesn't.
        cookies = "; ".join(each.partition(";")[0] for each in form.headers.get_list("set-cookie"))
        back = browser.post(
            html.unescape(action),
            data={"username": "anna", "password": PASSWORD},
            headers={"Cookie": cookies},
        )
        query = browser.get(back.headers["location"]).headers["location"].partition("?")[2]
        proof = {**dict(parse_qsl(query)), "flow": started.json()["flow"], "page": page}
        answer = browser.post(f"{page}/api/v1/login", json={"sso": proof})
        if answer.status_code != 200:
            return answer
        again = browser.post(f"{page}/api/v1/login", json={"sso": proof})
        assert "invalid_grant" in again.text
        return browser.get(f"{page}/api/v1/me", headers={"Grampus-Login": answer.json()["login"]})


def as_admin(keycloak: str, method: str, path: str, body: object = None) -> httpx.Response:
    """Sends a request to Keycloak's admin API, with a new token: they last only a minute."""
    form = {"client_id": "admin-cli", "grant_type": "password", "username": "admin"}
    with httpx.Client(base_url=keycloak, timeout=120, trust_env=False) as admin:
        given = admin.post(
            "/realms/master/protocol/openid-connect/token", data=form | {"password": PASSWORD}
        )
        admin.headers["Authorization"] = f"Bearer {given.json()['access_token']}"
        return admin.request(method, f"/admin/realms/team{path}", json=body).raise_for_status()


def test_groups_of_keycloak_give_roles_also_after_new_keys(keycloak: str, tmp_path: Path) -> None:
    ground = Ground(tmp_path)
    with ground.up() as node, ground.client() as client:
        (own,) = as_admin(keycloak, "GET", "/clients?clientId=grampus").json()
        own["redirectUris"] = [f"{node.url}/sso/callback"]
        as_admin(keycloak, "PUT", f"/clients/{own['id']}", own)
        client.connections.put_provider(f"{keycloak}/realms/team/", "grampus", SECRET)
        assert "has a role here: /data/etl" in log_in(node.url).text

        key = {
            "name": "newer", "providerId": "rsa-generated", "config": {"priority": ["1000"]},
            "providerType": "org.keycloak.keys.KeyProvider",
        }  # fmt: skip
        as_admin(keycloak, "POST", "/components", key)
        client.users.grant("group:/data/etl", "viewer")
        me = log_in(node.url).json()
        assert (me["name"], me["grants"]) == ("anna", [{"role": "viewer", "pattern": "*"}])

        client.connections.put_provider(f"{keycloak}/realms/team", "grampus", "mistyped")
        assert "refuses the client ID or its secret" in log_in(node.url).text
