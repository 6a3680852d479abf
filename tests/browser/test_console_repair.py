"""Unfinished dates in the console, their repair, and a retry after the code has changed."""

from playwright.sync_api import expect

EXAMPLE_RUNS = False
SALES = """
workflow: sales
schedule: {cron: '0 2 * * *', end: '2026-03-31'}
tasks:
  load:
    shell: mkdir t/day={{ tick.date }} && seq {{ params.rows }} > t/day={{ tick.date }}/rows
    writes: {"sales/day={{ tick.date }}": {folder: t, replace: true}}
params: {rows: "1"}
"""
TOTAL = """
workflow: total
schedule: {cron: '0 3 * * *', end: '2026-03-31'}
tasks:
  add:
    shell: |
      mkdir t/day={{ tick.date }}
      cat before/*/rows new/*/rows 2>/dev/null | tee t/day={{ tick.date }}/rows
    reads:
      "sales/day={{ tick.date }}": new
      "total/day={{ tick.yesterday }}": {folder: before, allow_missing: true}
    writes: {"total/day={{ tick.date }}": {folder: t, replace: true}}
"""
REPORT = """
workflow: report
tasks:
  count: {shell: echo old}
  send: {shell: 'false', after: count}
"""
REGIONS = """
workflow: regions
schedule: {cron: '0 2 * * *', end: '2026-03-31', params: {region: eu}}
params: {region: us}
tasks:
  load:
    map: [0, 1, 0]
    max_failed: 1
    pool: warehouse
    shell: exit {{ item }}
"""


def publish(client, file, text):
    file.write_text(text)
    client.apply(file)


def test_one_repair_carries_a_correction_through_a_running_total(site, tabs, tmp_path):
    with site.client() as client:
        for name, text in ("sales", SALES), ("total", TOTAL):
            publish(client, tmp_path / f"{name}.yaml", text)
            for day in 1, 2, 3:
                client.start(name, tick=f"2026-03-0{day}", wait=True)
        client.start("sales", {"rows": "2"}, tick="2026-03-01", wait=True)

        page = tabs.open("/workflows/total?show=schedule")
        rows = page.locator(".schedule-tab-row")
        expect(rows).to_contain_text(["waiting", "waiting", "outdated"])
        expect(page.get_by_text("All missed dates are caught up")).to_be_visible()
        expect(rows.last).to_contain_text("sales/day=2026-03-01")

        page.get_by_role("link", name="Calendar").click()
        page.get_by_role("button", name="Bring up to date").click()
        expect(page.get_by_role("dialog")).to_contain_text("up to 2 of total")
        page.get_by_role("button", name="Run 1 date").click()
        expect(page.get_by_role("main")).to_contain_text("3/3")
        assert client.dates().unfinished == []
        newest = next(client.runs("total", limit=1))
        log = "".join(each.text for each in client.logs(newest.id, "add"))
        assert log.split() == ["1", "2", "1", "1"]


def test_a_retry_asks_before_it_keeps_the_result_of_changed_code(site, tabs, tmp_path):
    with site.client() as client:
        publish(client, tmp_path / "report.yaml", REPORT)
        run = client.start("report", wait=True)
        publish(client, tmp_path / "report.yaml", REPORT.replace("old", "new"))
    page = tabs.open(f"/runs/{run.id}")
    page.get_by_role("button", name="Retry").first.click()
    dialog = page.get_by_role("dialog")
    keep, start = dialog.get_by_label("Keep the results"), dialog.get_by_role("button").last
    expect(keep).to_be_visible()
    expect(start).to_be_disabled()
    keep.check()
    expect(start).to_be_enabled()


def test_a_start_a_retry_and_a_backfill_run_what_they_show(site, tabs, tmp_path):
    def lose_the_response(route):
        route.fetch()
        route.abort()

    with site.client() as client:
        client.pools.set("warehouse", 2, rate="600/1m")
        publish(client, tmp_path / "regions.yaml", REGIONS)
        page = tabs.open("/workers")
        dialog = page.get_by_role("dialog")
        page.get_by_role("button", name="Edit pool warehouse").click()
        dialog.get_by_label("Slots").fill("3")
        # The dialog outlasts a read that fails.
        page.route("**/api/v1/pools", lambda route: route.fulfill(status=500, json={}))
        expect(page.locator(".pools > .alert")).to_be_visible()
        page.unroute("**/api/v1/pools")
        dialog.get_by_role("button", name="Save").click()
        expect(page.locator(".pool")).to_contain_text("0 of 3 slots used, rate 600/1m")

        page.goto("/#/workflows/regions")
        page.route("**/api/v1/runs", lose_the_response)
        page.get_by_role("button", name="New run").click()
        dialog.get_by_role("button", name="Start run").click()
        page.wait_for_url("**/runs/*")
        (run,) = client.runs("regions")
        client.wait(run.id)

        page.goto(f"/#/runs/{run.id}/load")
        page.get_by_role("button", name="Retry failed elements…").click()
        dialog.get_by_role("button").last.click()
        expect(dialog).to_be_hidden()
        client.wait(run.id)
        assert [len(client.task(run.id, f"load.{n}").attempts) for n in range(3)] == [1, 2, 1]

        page.goto("/#/workflows/regions?show=calendar")
        page.get_by_role("button", name="Backfill…").click()
        for end in "From", "To":
            dialog.get_by_label(end, exact=True).fill("2026-03-02")
        dialog.get_by_text("Params for every run").click()
        expect(dialog.get_by_label("region")).to_have_value("eu")
        dialog.get_by_label("region").fill("us")
        dialog.get_by_role("button", name="Start backfill").click()
        expect(page.get_by_role("main")).to_contain_text("region=us")


def test_now_keeps_a_failure_until_its_own_params_have_run_again(site, tabs, tmp_path):
    command = f"test -e {tmp_path}/{{{{ params.zone }}}}"
    text = f"workflow: zones\nparams: {{zone: a}}\ntasks: {{load: {{shell: '{command}'}}}}"
    (tmp_path / "east").touch()
    with site.client() as client:
        publish(client, tmp_path / "zones.yaml", text)
        for zone in "south", "east":
            client.wait(client.start("zones", {"zone": zone}).id)
    page = tabs.open("/")
    item = page.get_by_role("article").filter(has_text="zones")
    expect(item).to_contain_text("with zone=south")
    (tmp_path / "south").touch()
    item.get_by_role("button", name="Retry…").click()
    page.get_by_role("dialog").get_by_role("button", name="Retry").click()
    expect(item).to_be_hidden()
