"""The five things that people do with an experiment, and the views that the pages read."""

import httpx
import pytest
from playwright.sync_api import expect

from tests.browser.conftest import PHONE, Site
from tests.browser.test_console_accessibility import violations
from tests.support.processes.node import Ground

pytestmark = pytest.mark.serving

TRAIN = """
import mlflow

SVG = '<svg xmlns="http://www.w3.org/2000/svg" width="30" height="20"/>'
PAGE = '<p></p><script>document.querySelector("p").append(origin)</script>'

mlflow.set_experiment("churn")
with mlflow.start_run(run_name="search"):
    for depth, seed, auc in [(2, 1, 0.6), (9, 2, 0.7), (10, 1, 0.9), (100, 2, 0.8)]:
        with mlflow.start_run(run_name=f"tree-{depth}", nested=True):
            mlflow.log_params({"booster": "same", "depth": depth, "seed": seed})
            mlflow.log_metric("auc", auc)
            for step in range(3):
                mlflow.log_metric("loss", 3 - step * auc, step=step)
            if depth == 10:
                mlflow.log_text(SVG, "plots/roc 1.svg")
                mlflow.log_text("<b>plain</b>", "notes.txt")
                mlflow.log_text("fold,auc\\n1,0.875\\n", "folds.csv")
                mlflow.log_text(PAGE, "report.html")
                mlflow.pyfunc.log_model(name="tree", python_model="tree.py", pip_requirements=[])
mlflow.start_run(run_name="crashed")
mlflow.log_params({"booster": "same", "depth": 1, "seed": 1})
mlflow.log_metric("auc", 0.99)
1 / 0
"""
MODEL = """
import mlflow

class Tree(mlflow.pyfunc.PythonModel):
    def predict(self, context, model_input):
        return model_input

mlflow.models.set_model(Tree())
"""
FLOW = """
workflow: churn
include: [train.py, tree.py]
tasks:
  train: {shell: python train.py, mlflow: true}
"""


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("experiments"))
    ground.write("train.py", TRAIN)
    ground.write("tree.py", MODEL)
    with ground.up() as node, ground.client(timeout=120) as client:
        site = Site(node.url, ground.data / "token")
        site.ground = ground
        with connect(site) as http:
            assert http.get("console/names").json() == []
        assert not list(ground.data.glob("mlflow/*.db")), "the search box has started MLflow"
        run = client.start(ground.write("churn.yaml", FLOW))
        site.runs["churn"] = run.id
        ground.cli("run", "wait", run.id, timeout=300)
        site.ids = {each.name: each.id for each in client.experiments.runs("churn")}
        assert "crashed" in site.ids, ground.cli("run", "logs", run.id).stdout
        yield site


def connect(site, token=None):
    headers = {"Authorization": f"Bearer {token or site.token}"}
    url = f"{site.url}/api/v1/mlflow"
    return httpx.Client(base_url=url, headers=headers, timeout=120, trust_env=False)


@pytest.fixture
def http(site):
    with connect(site) as http:
        yield http


def call(http, route, **body):
    return http.post(f"api/2.0/mlflow/{route}", json=body).raise_for_status().json()


def view(http, name, **query):
    return http.get(f"console/{name}", params=query).raise_for_status().json()


def open_experiment(tabs, size=(1366, 680)):
    page = tabs.open("/experiments", size)
    row = page.get_by_role("link", name="churn")
    expect(row).to_contain_text("0.9highest auc6 runs1 failed")
    row.click()
    return page


def best_run(page):
    return page.get_by_role("region", name="Best run")


def names(page):
    return page.get_by_role("region", name="Table").locator("tbody th a")


@pytest.mark.rotates("size")
@pytest.mark.parametrize("size", [(1366, 680), PHONE], ids=["laptop", "phone"])
def test_find_the_best_run(tabs, size):
    page = open_experiment(tabs, size)
    expect(best_run(page)).to_contain_text("0.9 in tree-10")
    expect(page.get_by_role("img", name="loss by step")).to_be_in_viewport()
    expect(page.locator(".metric-line")).to_have_count(4)
    expect(page.locator("thead th")).to_have_text(
        ["Run", "depth", "seed", "loss", "Started", "auc"]
    )
    expect(names(page)).to_have_text(
        ["crashed", "search", "tree-10", "tree-100", "tree-9", "tree-2"]
    )
    expect(page.get_by_role("cell", name="0.99")).to_be_in_viewport(ratio=0.9)
    page.get_by_label("Best value").select_option("lowest")
    expect(best_run(page)).to_contain_text("0.6 in tree-2")
    expect(names(page).nth(1)).to_have_text("tree-2")
    page.get_by_label("Group by").select_option("seed")
    # The run that crashed is not part of the mean.
    expect(page.locator("tbody th")).to_have_text(["13 runs", "22 runs", "Not set1 run"])
    expect(page.locator("td.comparison-score")).to_have_text(["0.75", "0.75", ""])


def test_see_why_it_won(tabs):
    page = open_experiment(tabs)
    expect(best_run(page)).to_contain_text("depth=10 seed=1")
    page.get_by_label("Param to plot").select_option("depth")
    plot = page.get_by_role("img", name="auc by depth")
    expect(plot.locator(".score-dot")).to_have_count(5)
    # The first curve takes half of the plot's width.
    expect(page.get_by_role("img", name="loss by step")).to_be_visible()
    plot.locator(".score-ring").click(force=True)
    expect(page.get_by_role("heading", level=1)).to_have_text("churn / tree-10")
    params = page.get_by_role("region", name="Params")
    expect(params.locator("dt")).to_have_text(["depth", "seed", "booster"])
    expect(page.locator("figcaption")).to_contain_text("1.2 at step 2")


def test_compare_two(tabs):
    page = open_experiment(tabs)
    page.get_by_label("Compare tree-2").click()
    page.get_by_label("Compare tree-10", exact=True).click()
    page.reload()
    rows = page.get_by_role("region", name="Differences").locator("tbody tr")
    expect(rows).to_have_text(
        ["Params that differ", "depth210", "Metrics", "auc0.60.9", "loss1.81.2"]
    )
    expect(page.locator(".metric-line")).to_have_count(2)


def test_open_an_artifact(tabs):
    page = open_experiment(tabs)
    best_run(page).get_by_role("link").click()
    picture = page.get_by_role("link", name="plots/roc 1.svg").locator("img")
    picture.scroll_into_view_if_needed()
    expect(picture).to_have_js_property("naturalWidth", 30)
    page.get_by_role("button", name="notes.txt", exact=True).click()
    expect(page.locator(".files pre")).to_have_text("<b>plain</b>")
    page.get_by_role("button", name="folds.csv", exact=True).click()
    expect(page.locator(".files").get_by_role("cell")).to_have_text(["1", "0.875"])
    with page.context.expect_page() as opened:
        page.get_by_role("link", name="report.html opens").click()
    # The script runs, but not in the origin that has the login.
    expect(opened.value.locator("p")).to_have_text("null")
    page.get_by_role("tab", name="Model tree").click()
    expect(page.get_by_role("button", name="MLmodel", exact=True)).to_be_visible()


def test_promote_a_model(site, tabs):
    page = open_experiment(tabs)
    best_run(page).get_by_role("link").click()
    page.get_by_role("button", name="Register tree").click()
    page.get_by_role("dialog").get_by_role("button", name="Register").click()
    page.get_by_role("button", name="Promote churn@1").click()
    expect(page.get_by_label("Alias")).to_be_focused()
    page.get_by_role("dialog").get_by_role("button", name="Promote").click()
    models = page.get_by_role("region", name="Models")
    expect(models.get_by_role("listitem")).to_have_text(["churn@1 prodPromote"])
    models.get_by_role("link", name="churn@1").click()
    expect(page.get_by_role("heading", level=1)).to_contain_text("churn")
    expect(page.locator(f"a[href*='{site.runs['churn']}']").first).to_be_visible()


def test_filter_nest_and_the_ways_there(site, tabs):
    page = tabs.open(f"/experiments/of/{site.runs['churn']}")
    page.get_by_role("button", name="4 runs nested in search").click()
    expect(names(page)).to_have_text(["crashed", "search"])
    page.keyboard.press("/")
    page.keyboard.type("chur")
    page.get_by_role("option", name="churn experiment").click()
    page.get_by_role("button", name="depth").click()
    for text, found in [
        ("metrics.auc > 0.65 and status = 'FINISHED'", ["tree-9", "tree-10", "tree-100"]),
        ("TREE-10", ["tree-10", "tree-100"]),
    ]:
        page.get_by_label("Filter").fill(text)
        page.keyboard.press("Enter")
        expect(names(page)).to_have_text(found)
        expect(page.get_by_label("Filter")).to_be_focused()
    page.get_by_label("Filter").fill("metrics.auc >> 1")
    page.keyboard.press("Enter")
    expect(page.get_by_role("alert")).to_contain_text("Invalid")
    page.goto(f"/#/experiments/runs/{site.ids['tree-9']}")
    page.get_by_role("link", name="Nested in search").click()
    page.get_by_role("link", name="4 nested runs").click()
    expect(names(page)).to_have_count(4)
    names(page).first.click()
    page.get_by_role("link", name="Log of run").click()
    expect(page.get_by_role("heading", level=1)).to_contain_text("churn")
    assert f"/runs/{site.runs['churn']}/train" in page.url


@pytest.mark.nodejs
@pytest.mark.rotates("theme")
@pytest.mark.parametrize("theme", ["light", "dark"])
def test_pages_are_accessible(site, tabs, theme):
    two = f"{site.ids['tree-2']}+{site.ids['tree-9']}"
    found = []
    for route in ("", f"/1?draw={two}", f"/runs/{site.ids['tree-10']}"):
        page = tabs.open(f"/experiments{route}", theme=theme)
        expect(page.locator("main[aria-busy=false]")).to_be_visible()
        found += violations(page)
    assert not found, "\n".join(found)


def test_the_table_has_what_mlflows_search_finds(site, http):
    run = call(http, "runs/create", experiment_id="1", run_name="deleted")["run"]["info"]["run_id"]
    call(http, "runs/delete", run_id=run)
    assert view(http, "run", run=run)["is_deleted"]
    for filter, number in [
        ("", 6),
        ("metrics.auc >= 0.8", 3),
        ("params.seed = '2' and metrics.loss < 1.5", 1),
        ("attributes.status = 'FAILED'", 1),
        ("run_name ILIKE 'TREE-1%'", 2),
        (f"tags.mlflow.parentRunId = '{site.ids['search']}'", 4),
        ("params.depth IS NULL", 1),
        ("datasets.name = 'none'", 0),
    ]:
        theirs = call(http, "runs/search", experiment_ids=["1"], filter=filter).get("runs", [])
        ours = view(http, "table", experiment="1", filter=filter)["rows"]
        assert [row["id"] for row in ours] == [run["info"]["run_id"] for run in theirs], filter
        assert len(ours) == number, filter
        for row, run in zip(ours, theirs, strict=True):
            for kind in ("params", "metrics"):
                assert row[kind] == {
                    each["key"]: each["value"] for each in run["data"].get(kind, ())
                }
    assert view(http, "table", job="another")["rows"] == []


def test_long_curves_keep_their_spikes_and_gaps(http):
    experiment = call(http, "experiments/create", name="long")["experiment_id"]
    run = call(http, "runs/create", experiment_id=experiment)["run"]["info"]["run_id"]
    odd = {1: 2.0, 777: 50.0, 1501: -50.0, 2222: "NaN", 2998: 2.0}
    for key, has_steps in ("stepped", True), ("without_steps", False):
        points = [
            {"key": key, "value": odd.get(n, n % 3), "step": n * has_steps, "timestamp": n}
            for n in range(3_000)
        ]
        for start in range(0, len(points), 1_000):
            call(http, "runs/log-batch", run_id=run, metrics=points[start : start + 1_000])
    call(http, "runs/log-metric", run_id=run, key="z_score", value=1, step=7, timestamp=1)
    curves = view(http, "curves", run=run, limit=2)["curves"]
    assert curves.pop("z_score") == [[7, 1, 1.0]]
    assert len(curves) == 2
    for points in curves.values():
        steps = [step for step, _, _ in points]
        assert steps == sorted(steps)
        assert (steps[0], steps[-1]) == (0, 2_999)
        assert {777, 1501, 2222} <= set(steps)
        assert 400 < len(points) <= 1_004
        assert all(value == odd.get(step, step % 3) for step, _, value in points)
    first = view(http, "curves", run=run, limit=1)
    assert (list(first["curves"]), first["has_more"]) == (["stepped", "z_score"], True)
    assert list(view(http, "curves", run=run, limit=1, find="OUT")["curves"]) == ["without_steps"]


def test_rank_by_the_best_step_and_plot_by_epoch(http, tabs):
    experiment = call(http, "experiments/create", name="epochs")["experiment_id"]
    for name, steps, losses in ("overfit", 10, [0.9, 0.349, 0.774]), ("slow", 40, [0.9, 0.7, 0.5]):
        info = call(http, "runs/create", experiment_id=experiment, run_name=name)["run"]["info"]
        run = info["run_id"]
        points = [
            {"key": key, "value": value, "step": epoch * steps, "timestamp": 1}
            for epoch, loss in enumerate(losses)
            for key, value in [("val_loss", loss), ("epoch", epoch)]
        ]
        call(http, "runs/log-batch", run_id=run, metrics=points)
        call(http, "runs/update", run_id=run, status="FINISHED")
    found = view(http, "curves", run=run, limit=1, find="loss", axis="epoch")
    assert list(found["curves"]) == ["epoch", "val_loss"]

    page, held = tabs.new(PHONE), []
    page.route("**/console/curves?*", lambda route: held.append(route), times=1)
    page.goto(f"/#/experiments/{experiment}")
    expect(best_run(page)).to_contain_text("0.5 in slow")
    page.get_by_label("Step that counts").select_option("at any step")
    expect(best_run(page)).to_contain_text("0.349 in overfit")
    expect(page.get_by_text("Loading curves: 0 of 2 runs")).to_be_visible()
    held[0].continue_()
    page.get_by_label("Horizontal axis").select_option("By epoch")
    lines = page.get_by_role("img", name="val_loss by epoch").locator(".metric-line")
    expect(lines).to_have_count(2)
    assert len(set(lines.evaluate_all("all => all.map(line => line.getBBox().width)"))) == 1
    expect(page.locator("figure")).to_have_count(1)

    last = page.get_by_role("cell", name="0.774")
    expect(last).not_to_have_attribute("data-cut", "")
    last.evaluate("cell => cell.closest('section').scrollTo(cell.offsetWidth - 20, 0)")
    expect(last).to_have_attribute("data-cut", "")


def test_a_run_with_hundreds_of_metrics_and_files(http, tabs):
    experiment = call(http, "experiments/create", name="wide")["experiment_id"]
    info = call(http, "runs/create", experiment_id=experiment, user_id="unknown")["run"]["info"]
    run, folder = info["run_id"], info["artifact_uri"].removeprefix("mlflow-artifacts:/")
    keys = [*(f"grad/layer_{n}" for n in range(300)), "val/accuracy"]
    points = [
        {"key": key, "value": 0.99999 * step, "step": step, "timestamp": 1}
        for key in keys
        for step in range(2)
    ]
    call(http, "runs/log-batch", run_id=run, metrics=points)
    call(http, "runs/update", run_id=run, status="FINISHED")
    for n in range(62):
        http.put(f"api/2.0/mlflow-artifacts/artifacts/{folder}/{n}.txt", content=f"file {n}")
    files = view(http, "files", path=folder)["items"]
    assert [each["name"] for each in files] == [f"{n}.txt" for n in range(62)]

    page = tabs.open("/experiments")
    row = page.get_by_role("link", name="wide")
    expect(row).to_contain_text("highest val/accuracy")
    assert "unknown" not in row.inner_text()
    row.click()
    expect(page.locator("figcaption").first).to_contain_text("val/accuracy")

    page.goto(f"/#/experiments/runs/{run}?file=61.txt")
    expect(page.get_by_role("button", name="61.txt", exact=True)).to_be_in_viewport()
    expect(page.locator(".files pre")).to_have_text("file 61")
    expect(page.locator("figcaption").first).to_contain_text("val/accuracy")
    expect(page.get_by_role("region", name="Metrics").locator("dd").first).to_have_text("0.99999")
    page.get_by_label("Find a metric").fill("layer_299")
    expect(page.locator("figcaption")).to_contain_text(["grad/layer_299"])
    expect(page.get_by_label("Find a metric")).to_be_focused()

    tags = [{"key": "grampus.run", "value": "a" * 12}, {"key": "grampus.task", "value": "job"}]
    call(http, "runs/log-batch", run_id=run, tags=tags)
    page.reload()
    page.get_by_role("tab", name="Task's files").click()
    expect(page.get_by_role("region", name="Files", exact=True)).to_contain_text("was deleted")


def test_views_and_files_need_a_role_on_the_experiment(site, http):
    run = site.ids["tree-10"]
    folder = view(http, "run", run=run)["location"].removeprefix("mlflow-artifacts:/")
    call(http, "registered-models/create", name="secret")
    model = view(http, "run", run=run)["models"][0]["id"]
    call(http, "model-versions/create", name="secret", source=f"models:/{model}", model_id=model)

    def token(scope):
        with site.ground.client() as client:
            client.users.add(scope, "viewer", scope, login=False)
            return client.tokens.create("t", user=scope).token

    with connect(site, token("other")) as other, connect(site, token("churn")) as viewer:
        assert view(other, "experiments") == view(other, "names") == []
        assert view(other, "table", job=site.runs["churn"])["rows"] == []
        for name, query in [
            ("table", {"experiment": "1"}),
            ("extremes", {"experiment": "1", "metric": "auc"}),
            ("run", {"run": run}),
            ("curves", {"run": run, "limit": 1}),
            ("files", {"path": folder}),
        ]:
            assert other.get(f"console/{name}", params=query).status_code == 404, name
            assert view(viewer, name, **query), name
        assert "secret" in [each["model"] for each in view(http, "run", run=run)["versions"]]
        assert "secret" not in [each["model"] for each in view(viewer, "run", run=run)["versions"]]
    (file,) = view(http, "files", path=folder, find="NOTES")["items"]
    with httpx.Client(base_url=site.url, trust_env=False) as anybody:
        assert anybody.get(file["url"]).text == "<b>plain</b>"
        for wrong in ("plots", f"..%2F..%2F{run}/artifacts/notes.txt"):
            assert anybody.get(file["url"].replace("notes.txt", wrong)).status_code == 404
        wider = file["url"].replace(folder.encode().hex(), b"1".hex())
        assert (
            anybody.get(wider.replace("notes.txt", f"{run}/artifacts/notes.txt")).status_code == 404
        )
