"""Curves, the comparison table and kept files in the web console."""

from playwright.sync_api import expect

EXAMPLE_RUNS = False
SWEEP = """
workflow: sweep
tasks:
  fit:
    map: [{lr: 3}, {lr: 1}, {lr: 2}]
    files: [report.html, notes.txt]
    shell: |
      printf '{"loss": 9}\\n{"loss": %s}\\n' {{ item.lr }} >> $GRAMPUS_METRICS
      echo '<b>plain</b>' > notes.txt
      echo '<p></p><script>document.querySelector("p").append(origin)</script>' > report.html
"""
JOB = """
workflow: job_tuning
tasks:
  job:
    shell: |
      printf '{"loss": 9}\\n{"loss": 2}\\n' >> $GRAMPUS_METRICS
      echo saved the weights
"""


def test_a_job_opens_with_its_curves_and_its_log(site, tabs, tmp_path):
    (tmp_path / "job.yaml").write_text(JOB)
    with site.client() as client:
        run = client.start(tmp_path / "job.yaml", wait=True).id
    page = tabs.open(f"/runs/{run}", (1366, 680))
    expect(page.locator(".metric-line")).to_be_in_viewport(ratio=0.99)
    log = page.get_by_role("region", name="Log", exact=True)
    expect(log.get_by_text("saved the weights")).to_be_in_viewport()
    expect(page.locator(".graph, .task-bars")).to_have_count(0)
    link = page.get_by_role("link", name="Open in Experiments")
    expect(link).to_have_attribute("href", f"#/experiments/of/{run}")
    page.get_by_role("tab", name="History").click()
    expect(page.locator(".story")).to_contain_text("SUCCEEDED after")


def test_from_a_sweep_to_the_report_of_its_best_trial(site, tabs, tmp_path):
    (tmp_path / "sweep.yaml").write_text(SWEEP)
    with site.client() as client:
        run = client.start(tmp_path / "sweep.yaml", wait=True).id
    page = tabs.open(f"/runs/{run}/fit")
    expect(page.locator(".job-legend > span")).to_have_text(["lr=3", "lr=1", "lr=2"])
    expect(page.locator(".metric-line")).to_have_count(3)
    page.get_by_role("link", name="Compare metrics").click()
    expect(page.locator(".metric-line")).to_have_count(3)
    best = page.get_by_role("region", name="Best run")
    expect(best).to_contain_text("1 in fit.1")
    expect(page.get_by_role("img", name="loss by lr")).to_be_visible()
    page.get_by_role("button", name="loss").click()
    page.get_by_label("Compare fit.1").click()
    page.get_by_label("Compare fit.2").click()
    page.reload()
    expect(page.locator("tbody th a")).to_have_text(["fit.1", "fit.2", "fit.0"])
    expect(page.locator(".metric-line")).to_have_count(2)
    best.get_by_role("link", name="fit.1").click()
    element = page.get_by_role("region", name="Element fit.1")
    expect(element.locator("figcaption")).to_contain_text("1 at step 1")
    expect(element.get_by_role("link", name="Open in Experiments")).to_be_visible()
    page.get_by_role("tab", name="Files").click()
    page.get_by_role("button", name="notes.txt", exact=True).click()
    expect(page.locator(".files pre")).to_have_text("<b>plain</b>")
    with page.context.expect_page() as opened:
        page.get_by_role("link", name="report.html opens").click()
    # The script runs, but not in the origin that has the login.
    expect(opened.value.locator("p")).to_have_text("null")
    opened.value.close()
