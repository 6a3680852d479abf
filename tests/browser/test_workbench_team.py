"""Two users in one Workbench, and the pages of services that try to act for them."""

from __future__ import annotations

import json
from pathlib import Path

import httpx
import pytest
from playwright.sync_api import Browser, Page, expect

from grampus.sdk.client import Client
from tests.browser.test_workbench import PATIENCE, Notebook, notebook
from tests.support.processes.node import Ground, until

pytestmark = [
    pytest.mark.workbench,
    pytest.mark.peers,
    pytest.mark.timeout(600),
]

PASSWORD = "a long enough password"
WHO = """import grampus, os
me = grampus.Client().notes.whose().name
open(f"by_{me}.txt", "w").write(me)
print("I am", me, "beside", sorted(set(os.listdir("..")) & {"etl", "hr", "home"}), "!")"""
SECRET = """import grampus
open("out.txt", "w").close()
len(grampus.context().secrets["db"])"""
SERVICE = """service: {}
shell: python3 -m http.server $PORT --bind 127.0.0.1
strip_path: true
"""
#: Uses an address with the visitor's cookies, from a script and in a frame.
TRY = """async (url) => {
  await fetch(url, {credentials: 'include', mode: 'no-cors'}).catch(() => {});
  const frame = Object.assign(document.createElement('iframe'), {src: url});
  await new Promise((done) => { frame.onload = done; document.body.append(frame) });
}"""
#: Sends a request as JupyterLab does, and returns its status.
ASK = """async (path) => {
  const {token} = JSON.parse(document.getElementById('jupyter-config-data').text);
  return (await fetch(path, {headers: {Authorization: `token ${token}`}})).status;
}"""


class User:
    """A user who is logged in to the console in a browser, and with the CLI."""

    def __init__(self, ground: Ground, url: str, browser: Browser, name: str, role: str) -> None:
        self.ground, self.url = ground, url
        role, pattern = role.split()
        added = ground.cli("user", "add", name, "--role", role, "--for", pattern, "--yes")
        assert added.returncode == 0, added.stderr
        admin = {"Authorization": f"Bearer {(ground.data / 'token').read_text().strip()}"}
        invited = httpx.post(
            f"{url}/api/v1/users/{name}/invitation",
            headers=admin,
            trust_env=False,
            timeout=PATIENCE,
        )
        invitation = invited.json()["invitation"]
        self.page = browser.new_context(viewport={"width": 1200, "height": 900}).new_page()
        self.page.set_default_timeout(PATIENCE * 1000)
        login = f"{url}/api/v1/login"
        assert self.page.request.post(
            login, data={"invitation": invitation, "password": PASSWORD}
        ).ok
        body = {"user": name, "password": PASSWORD, "cli": True}
        self.token = httpx.post(login, json=body, trust_env=False, timeout=PATIENCE).json()["login"]
        self.token_file = ground.write(f"{name}.token", self.token)

    def cli(self, *arguments: str) -> str:
        options = "--server", self.url, "--token-file", str(self.token_file)
        done = self.ground.cli(*arguments, *options, timeout=PATIENCE)
        assert done.returncode == 0, done.stderr
        self.notes = done.stderr
        return done.stdout.strip()

    def client(self) -> Client:
        return Client(self.url, self.token, timeout=PATIENCE)


def with_secret(source: str) -> str:
    found = json.loads(notebook(source))
    found["metadata"]["grampus_interpreter"] = {"secrets": ["db"]}
    return json.dumps(found)


def statuses(page: Page, url: str) -> set[int]:
    """Returns the statuses of the requests with which a page tries to use an address."""
    seen = set()
    session = page.context.new_cdp_session(page)
    session.send("Network.enable")
    session.on("Network.responseReceivedExtraInfo", lambda event: seen.add(event["statusCode"]))
    page.evaluate(TRY, url)
    session.detach()
    return seen


def test_two_users_share_a_notebook_and_nothing_else(tmp_path: Path, browser: Browser) -> None:
    ground = Ground(tmp_path)
    with ground.up() as node, ground.client(PATIENCE) as admin:
        admin.notes.put("shared/a.ipynb", notebook(WHO))
        admin.notes.put("hr/pay.txt", "private")
        anna = User(ground, node.url, browser, "anna", "author etl_*")
        ben = User(ground, node.url, browser, "ben", "author hr_*")
        anna.cli("service", "apply", str(ground.write("page.yaml", SERVICE.format("etl_page"))))
        anna.page.goto(anna.cli("workbench", "shared/a.ipynb", "--no-browser"))
        workbench, service = admin.service("grampus.workbench").url, admin.service("etl_page")
        gateway = service.url.partition("/services")[0]
        assert not workbench.startswith(gateway)
        ben.page.goto(f"{gateway}/workbench/lab/tree/shared/a.ipynb")
        assert ben.page.url.startswith(workbench)
        pages = {"anna": Notebook(anna.page), "ben": Notebook(ben.page)}
        for name, page in pages.items():
            page.wait_until_idle()
            page.run(0)
            assert f"I am {name} beside []" in page.wait_for(0, "!")
        until(lambda: len(list(admin.notes.list("shared"))) == 3, PATIENCE)
        assert admin.notes.info("shared/by_ben.txt").author == "ben"

        ids = {each.person: each.id for each in admin.interpreters.list()}
        for path, expected in [
            (f"kernels/{ids['anna']}", [200, 404]),
            ("contents/hr/pay.txt", [404, 200]),
            ("contents/home/anna", [200, 404]),
        ]:
            found = [each.page.evaluate(ASK, f"/workbench/api/{path}") for each in (anna, ben)]
            assert found == expected, path

        service.wait(PATIENCE)
        tab = anna.page.context.new_page()
        assert tab.goto(service.url).ok
        assert 200 in statuses(tab, f"{service.url}?again")
        assert statuses(tab, f"{workbench}api/contents") - {404} == {403}
        assert statuses(tab, f"{node.url}/api/v1/notes") - {404} == {401}

        ben.cli("service", "apply", str(ground.write("pay.yaml", SERVICE.format("hr_pay"))))
        admin.service("hr_pay").wait(PATIENCE)
        assert tab.goto(service.url).ok
        assert statuses(tab, f"{gateway}/services/hr_pay/") == {404}
        cleo = User(ground, node.url, browser, "cleo", "viewer *")
        assert cleo.page.goto(service.url).status == 403
        assert "private window" in cleo.page.content()
        private = browser.new_context().new_page()
        assert private.goto(cleo.cli("service", "open", "etl_page", "--no-browser")).ok
        assert private.evaluate("async () => (await fetch('/services/hr_pay/')).status") == 401

        admin.secrets.put("db", "the password of etl", workflows="etl_*")
        with anna.client() as client:
            client.notes.put("home/anna/b.ipynb", with_secret(SECRET))
            run = client.notes.run("home/anna/b.ipynb")
            client.wait(run)
            assert client.result(run, "notebook") == 19
            assert client.notes.info("home/anna/out.txt").author.endswith("for etl_*")
        # Ben's page has saved a file beside the notebook.
        anna.cli("note", "schedule", "shared/a.ipynb", "0 6 1 1 *")
        failed = admin.start("etl_note_a", wait=True)
        assert failed.state == "FAILED"
        assert "ben has saved" in ground.cli("run", "show", failed.id).stdout

        admin.users.disable("ben")
        until(lambda: [each.person for each in admin.interpreters.list()] == ["anna"], PATIENCE)
        assert ben.page.evaluate(ASK, "/workbench/api/contents") == 401

        vera = User(ground, node.url, browser, "vera", "viewer *")
        vera.page.goto(f"{node.url}/#/notebooks")
        vera.page.get_by_label("User name").fill("vera")
        vera.page.get_by_label("Password").fill(PASSWORD)
        vera.page.keyboard.press("Enter")
        link = vera.page.get_by_role("link", name="Open the Workbench").get_attribute("href")
        vera.page.goto(f"{link}/tree/shared/a.ipynb")
        vera.page.get_by_text("Read-only: you need the role author").wait_for()
        vera.page.get_by_text("notebook is read-only").wait_for()
        expect(vera.page.get_by_role("button", name="Schedule")).to_be_hidden()
        for each in (anna, ben, vera):
            each.page.context.close()
