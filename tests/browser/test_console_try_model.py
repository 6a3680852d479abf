"""The form that tries a model, on a node with users and simulated GPUs."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator

import httpx
import pytest
from playwright.sync_api import Locator, expect

from tests.browser.conftest import Site, Tabs
from tests.support.fakes.fake_gpus import FakeGpus
from tests.support.processes.node import Ground

pytestmark = pytest.mark.serving

PETS = """
from grampus import models

def predict(photo, name, age, is_tame):
    if age[0] < 0:
        raise models.WrongInput("an age can't be negative")
    return {"size": [len(each) for each in photo], "text": [f"<b>{name[0]}</b> is {age[0]}"]}
"""
CHAT = """
import json, os
from http.server import BaseHTTPRequestHandler, HTTPServer

class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        messages = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["messages"]
        text = f"{self.headers['Grampus-User']} sent {len(messages)}: {messages[-1]['content']}"
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"choices": [{"message": {"content": text}}]}).encode())

HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"""
IDLE_GPU = "a GPU is reserved, but the model runs on the CPU"


@pytest.fixture(scope="module")
def ground(tmp_path_factory: pytest.TempPathFactory) -> Ground:
    ground = Ground(tmp_path_factory.mktemp("try"))
    ground.env |= FakeGpus(tmp_path_factory.mktemp("gpus")).env
    return ground


def succeed(ground: Ground, *arguments: str) -> str:
    with contextlib.chdir(ground.folder):
        done = ground.cli(*arguments, timeout=120)
    assert done.returncode == 0, done.stderr
    return done.stdout + done.stderr


@pytest.fixture(scope="module")
def site(ground: Ground) -> Iterator[Site]:
    ground.write("chat.py", CHAT)
    ground.write("chat.gguf", "GGUF")
    text = "service: chat\nmodel: chat\nshell: exec python3 chat.py\ninclude: [chat.py]\n"
    with ground.up("--gpus", "all") as node:
        succeed(ground, "model", "add", "chat", "chat.gguf")
        succeed(ground, "service", "apply", str(ground.write("chat.yaml", text)), "--wait")
        yield Site(node.url, ground.data / "token")


def send(form: Locator) -> Locator:
    form.get_by_role("button", name="Send").click()
    return form.get_by_role("status")


def test_a_file_a_text_and_a_number_reach_the_model(ground: Ground, tabs: Tabs) -> None:
    ground.write("pets.py", PETS)
    photo = {"data": ["AA=="], "datatype": "BYTES", "parameters": {"content_type": "base64"}}
    inputs = {
        "photo": photo,
        "name": {"data": ["Tom"], "datatype": "BYTES"},
        "age": {"data": [3], "datatype": "INT64"},
        "is_tame": {"data": [True], "datatype": "BOOL"},
    }
    example = {"inputs": [{"name": name, "shape": [1], **each} for name, each in inputs.items()]}
    ground.write("example.json", json.dumps(example))
    succeed(ground, "model", "add", "pets", "pets:predict", "--example", "example.json")
    file = ground.write("pets.yaml", "service: pets\nmodel: pets\nresources: {gpu: 1}\n")
    succeed(ground, "service", "apply", str(file), "--wait")

    page = tabs.open("/services/pets")
    expect(page.get_by_text(IDLE_GPU).first).to_be_visible()
    assert IDLE_GPU in succeed(ground, "service", "show", "pets")
    form = page.get_by_role("region", name="Try it")
    upload = {"name": "cat.jpg", "mimeType": "image/jpeg", "buffer": b"\xff\xd8" * 1_000_000}
    form.get_by_label("photo").set_input_files(upload)
    form.get_by_label("age").fill("7")
    expect(form.get_by_label("is_tame")).to_have_value("true")
    expect(send(form)).to_contain_text("Status 200")
    expect(form.get_by_role("status")).to_contain_text("from pets@1")
    expect(form.get_by_role("definition")).to_have_text(["2000000", "<b>Tom</b> is 7"])
    form.get_by_label("age").fill("-1")
    expect(send(form)).to_contain_text("Status 400")
    expect(form.get_by_text("an age can't be negative")).to_be_visible()
    form.get_by_label("age").fill("old")
    send(form)
    expect(form.get_by_role("alert")).to_contain_text("age has to be a number")

    form.get_by_role("button", name="JSON").click()
    text = '{"inputs": {"photo": "AAAA", "name": "Bo", "age": 1, "is_tame": true}}'
    form.get_by_role("textbox").fill(text)
    expect(send(form)).to_contain_text('"size": 3')

    # Only authors may read the saved example. Others get placeholders, and no error.
    page.route("**/model-files/*", lambda route: route.fulfill(status=403, json={}))
    page.reload()
    request = page.get_by_role("region", name="Example request")
    expect(request).to_contain_text("Replace the placeholder values")
    expect(request.get_by_role("alert")).to_have_count(0)


@pytest.mark.usefixtures("site")
def test_a_scoring_run_warns_of_its_idle_gpu(ground: Ground) -> None:
    ground.write("sizes.py", "def predict(photo):\n    return [len(each) for each in photo]\n")
    ground.write("cat.jpg", "meow")
    succeed(ground, "model", "add", "sizes", "sizes:predict")
    words = ("model", "score", "sizes", "cat.jpg", "--out", "scored", "--gpu", "1", "--wait")
    printed = succeed(ground, *words)
    assert "scored 1 file with 1 row" in printed
    assert IDLE_GPU in succeed(ground, "run", "show", "last")


def test_a_chat_goes_on_as_the_user(site: Site, tabs: Tabs) -> None:
    with site.client() as client:
        client.users.add("vera", "viewer", "chat")
        link = client.users.invite("vera").link
    page = tabs.new(login=False)
    page.goto(link)
    page.get_by_label("New password").fill("correct horse battery")
    page.get_by_label("Confirm password").fill("correct horse battery")
    page.get_by_role("button", name="Set the password").click()
    expect(page.get_by_role("link", name="vera", exact=True)).to_be_visible()
    page.goto("/#/services/chat")
    form = page.get_by_role("region", name="Try it")
    for text, reply in (("Hello", "vera sent 1: Hello"), ("Bye", "vera sent 3: Bye")):
        form.get_by_label("Message").fill(text)
        send(form)
        expect(form.get_by_role("paragraph").filter(has_text=reply)).to_be_visible()


def test_only_guests_of_the_service_may_call_it(site: Site) -> None:
    body = {"endpoint": "chat", "body": '{"messages": [{"content": "Hi"}]}'}
    found = {}
    with site.client() as client:
        for user, pattern in (("gus", "chat"), ("olga", "other")):
            client.users.add(user, "guest", pattern, login=False)
            token = client.tokens.create("t", user=user).token
            found[user] = httpx.post(
                f"{site.url}/api/v1/services/chat/try",
                json=body,
                headers={"Authorization": f"Bearer {token}"},
                trust_env=False,
                timeout=120,
            )
    assert "gus sent 1: Hi" in found["gus"].json()["body"]
    assert found["olga"].status_code == 404
