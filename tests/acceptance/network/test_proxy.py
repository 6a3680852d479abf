"""The manual's recipe for a reverse proxy works with real nginx. Only names and ports differ."""

import contextlib
import os
import re
import ssl
import subprocess
from pathlib import Path
from urllib.parse import urlsplit

import httpx
import psutil
import pytest

from tests.browser.options import OPTIONS
from tests.support.ports import free_ports
from tests.support.processes.cluster import Site
from tests.support.processes.node import Ground, programs_of_run, until
from tests.support.requirements import chromium

pytestmark = pytest.mark.nginx
PAGE = (Path(__file__).parents[3] / "docs/operations/proxy.md").read_text()
PASSWORD = "seven whales sing at noon"
NGINX = """
daemon off; master_process off; pid nginx.pid; events {}
http {
access_log off; client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t;
uwsgi_temp_path t; scgi_temp_path t;
%s
}
"""


def block(kind, changes, index=0):
    text = re.findall(rf"```{kind}\n(.*?)```", PAGE, re.DOTALL)[index]
    return re.sub("|".join(changes), lambda found: changes[found[0]], text)


@pytest.fixture(scope="module")
def laptop(tmp_path_factory):
    """A user who is logged in through the proxy, and knows nothing else of the node."""
    ground, laptop = (Ground(tmp_path_factory.mktemp(name)) for name in ("node", "laptop"))
    public, api, workbench, pages = free_ports(4)
    folder, trusted = ground.folder, ground.folder / "localhost.pem"
    make = "openssl req -x509 -nodes -subj /CN=localhost -addext subjectAltName=DNS:localhost"
    make += " -newkey rsa:2048 -keyout localhost.key -out localhost.pem"
    subprocess.run(make.split(), cwd=folder, check=True, capture_output=True)
    ports = {"8470": str(api), "8472": str(api + 2), "8478": str(pages), "8479": str(workbench)}
    names = {"443": f"127.0.0.1:{public}", "example.org": "localhost", "/etc/nginx": str(folder)}
    ground.write("nginx.conf", NGINX % block("nginx", ports | names))
    ground.data.mkdir()
    settings = block("toml", {"example.org": f"localhost:{public}"})
    (ground.data / "grampus.toml").write_text(
        f"{settings}workbench = {workbench}\npages = {pages}\n"
    )
    laptop.env["SSL_CERT_FILE"] = str(trusted)
    laptop.url, laptop.port = f"https://localhost:{public}/grampus", public
    nginx = subprocess.Popen(["nginx", "-p", folder, "-e", "stderr", "-c", "nginx.conf"])
    try:
        with ground.up("--listen", f"127.0.0.1:{api}"):
            ground.wait_for_version()
            added = ground.cli("user", "add", "anna", "--role", "admin", "--yes").stdout
            invitation = re.search(rf"{laptop.url}/#invitation=(\S+)", added)[1]
            httpx.post(
                f"{laptop.url}/api/v1/login",
                json={"invitation": invitation, "password": PASSWORD},
                verify=ssl.create_default_context(cafile=trusted),
                timeout=60,
            ).raise_for_status()
            login = [*laptop.base_command, "login", laptop.url, "--user", "anna"]
            subprocess.run(login, env=laptop.env, input=PASSWORD, text=True, check=True)
            yield laptop
    finally:
        nginx.terminate()
        nginx.wait()


def said(laptop, *arguments):
    done = laptop.cli(*arguments, timeout=200)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def test_uploads_streams_and_escaped_paths_pass(laptop, tmp_path):
    (tmp_path / "data").write_bytes(os.urandom(3_000_000))
    command = ["sh", "-c", "wc -c < data; sleep 600"]
    run = said(laptop, "submit", "-d", "--folder", str(tmp_path), *command)
    follow = [*laptop.base_command, "run", "logs", run, "job", "-f"]
    with subprocess.Popen(follow, env=laptop.env, stdout=subprocess.PIPE) as logs:
        assert b"3000000" in logs.stdout.readline()
        assert said(laptop, "run", "exec", run, "--", "sh", "-c", "wc -c < data") == "3000000"
        said(laptop, "run", "cancel", run)
    said(laptop, "kv", "put", "/a//b c", "kept")
    assert said(laptop, "kv", "get", "/a//b c") == "kept"
    assert laptop.cli("kv", "get", "/a/b c").returncode


@pytest.mark.raft
def test_a_proxy_verifies_a_cluster_and_can_keep_the_path(tmp_path):
    site = Site(tmp_path, "ab")
    server, public, data = site.address("a"), site.address("b"), site.folder_of("a")
    url = site.env["GRAMPUS_URL"] = f"http://{public}/ops/grampus"
    rules = block("nginx", {"/etc/nginx": str(data / "tls")}, index=1)
    rules += f"server {{ listen {public}; location /ops/ {{ proxy_pass https://{server}; }} }}"
    rules += "proxy_http_version 1.1; proxy_set_header Upgrade $http_upgrade;"
    rules += "proxy_set_header Connection upgrade;"
    site.write("nginx.conf", NGINX % rules)
    with contextlib.ExitStack() as stack:
        stack.callback(site.end)
        secret = str(site.write("secret", "s" * 32))
        secrets = ["--secret-file", secret, "--worker-secrets", tmp_path / "groups"]
        (tmp_path / "groups").mkdir()
        site.write("groups/default", "w" * 32).chmod(0o600)
        site.launch("a", "--peers", server, *map(str, secrets)).ready(pattern="ready .*\n")
        command = ["nginx", "-p", tmp_path, "-e", "stderr", "-c", "nginx.conf"]
        stack.callback(stack.enter_context(subprocess.Popen(command)).terminate)
        until((tmp_path / "nginx.pid").exists)
        assert httpx.get(f"{url}/", timeout=60).status_code == 200
        assert httpx.get(f"{url}/api/v1/runs", timeout=60).status_code == 401
        options = ["--server", url, "--token-file", str(data / "token")]
        said(site, *options, "kv", "put", "/a//b c", "kept")
        assert said(site, *options, "kv", "get", "/a//b c") == "kept"
        check_commands(site, options, f"https://{server}")


def check_commands(site, options, direct):
    """Only the proxy's TLS keeps a command's bytes in the server's own process."""
    join = ["--join", site.address("a"), "--secret-file", str(site.folder / "groups/default")]
    site.folder_of("w").mkdir()
    site.worker("w", *join)
    (folder := site.folder / "job").mkdir()
    run = said(site, *options, "submit", "-d", "--folder", str(folder), "sleep", "600")
    until(lambda: programs_of_run(run))
    data, server = os.urandom(20 << 20), psutil.Process(site.servers["a"].process.pid)
    ca = str(site.folder_of("a") / "tls/ca.pem")
    for more, is_spliced in ([], False), (["--server", direct, "--ca", ca], True):
        command = [*site.base_command, *options, "run", "exec", *more, run, "--", "sh", "-c"]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
        with subprocess.Popen([*command, "echo; cat"], env=site.env, **pipes) as process:
            assert process.stdout.read(1) == b"\n"
            children = [each.cmdline() for each in server.children()]
            assert process.communicate(data, 200)[0] == data
        assert any("grampus.system.splice" in each for each in children) == is_spliced


@pytest.mark.browser
@pytest.mark.workbench
def test_the_console_a_service_and_a_notebook_open_in_a_browser(laptop):
    from playwright.sync_api import expect, sync_playwright

    text = "service: files\nstrip_path: true\nshell: python3 -m http.server $PORT -b 127.0.0.1\n"
    said(laptop, "service", "apply", str(laptop.write("files.yaml", text)), "--wait")
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=chromium(), args=OPTIONS)
        page = browser.new_page(ignore_https_errors=True)
        page.set_default_timeout(120_000)
        page.goto(f"https://apps.localhost:{laptop.port}/services/files/")
        assert page.url.startswith(f"{laptop.url}/")
        page.locator("[autocomplete=username]").fill("anna")
        page.locator("[name=password]").fill(PASSWORD)
        page.keyboard.press("Enter")
        page.get_by_role("heading", name="Directory listing").wait_for()
        assert urlsplit(page.url).netloc == f"apps.localhost:{laptop.port}"
        link = said(laptop, "workbench", "--no-browser")
        assert link.startswith(f"https://notebooks.localhost:{laptop.port}/")
        page.goto(link)
        page.locator(".jp-LauncherCard[data-category=Notebook]").first.click()
        page.get_by_text("| Idle").wait_for()
        page.locator(".jp-Cell .cm-content").fill("6 * 7")
        page.keyboard.press("Shift+Enter")
        expect(page.locator(".jp-OutputArea-output")).to_have_text("42", timeout=120_000)
        page.locator(".jp-Cell .cm-content").last.fill("!python -um http.server 0 -b 127.0.0.1")
        page.keyboard.press("Shift+Enter")
        with page.context.expect_page(timeout=120_000) as opened:
            page.get_by_role("link", name="127.0.0.1").click()
        opened.value.get_by_role("heading", name="Directory listing").wait_for(timeout=120_000)
        assert urlsplit(opened.value.url).netloc == f"pages.localhost:{laptop.port}"
