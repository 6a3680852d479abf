"""Approvals: the list of open questions, and the form."""

from playwright.sync_api import expect

from tests.support.processes.node import until

EXAMPLE_RUNS = False
FLOW = """
workflow: payout
params: {region: {default: us}}
tasks:
  ok:
    approve:
      text: "Pay <b>all</b> invoices?"
      fields: {limit: {type: int, default: 9}, due: {type: date, default: "2026-04-30"}}
"""


def test_a_person_declines_and_then_approves(site, tabs, tmp_path):
    (tmp_path / "payout.yaml").write_text(FLOW)
    with site.client() as client:
        run = client.start(tmp_path / "payout.yaml").id
        until(lambda: client.questions(run), 30)
        page = tabs.open("/")
        page.get_by_role("link", name="payout Pay <b>all</b>").click()
        form = page.get_by_role("region", name="Approval ok")
        form.get_by_label("Reason").fill("not today")
        form.get_by_role("button", name="Decline").click()
        expect(form).to_be_hidden()
        assert client.task(run, "ok").reason.endswith(": not today")

        client.retry(run)
        form.get_by_label("limit").fill("many")
        form.get_by_role("button", name="Approve").click()
        expect(form.get_by_label("limit")).to_have_attribute("aria-invalid", "true")
        form.get_by_label("limit").fill("5")
        form.get_by_label("due").press_sequentially("0431")
        form.get_by_role("button", name="Approve").click()
        expect(form.get_by_label("due")).to_be_focused()
        form.get_by_label("due").fill("2026-05-01")
        form.get_by_role("button", name="Approve").click()
        expect(form).to_be_hidden()
        assert client.result(run, "ok")["fields"] == {"limit": 5, "due": "2026-05-01"}
        client.delete(run)

        page.goto("/#/")
        for decision, state in (("Approve", "SUCCEEDED"), ("Decline", "FAILED")):
            run = client.start("payout").id
            expect(page.get_by_role("heading", level=1)).to_have_text("1 approval needs attention")
            page.get_by_role("button", name=f"{decision}…").click()
            page.get_by_role("dialog").get_by_role("button", name=decision).click()
            expect(page.get_by_role("region", name="Waiting for approval")).to_be_hidden()
            assert client.wait(run).state == state
            client.delete(run)
        client.delete_workflow("payout")


def test_an_answer_that_comes_too_late_is_shown_as_refused(site, tabs, tmp_path):
    (tmp_path / "payout.yaml").write_text(FLOW)
    with site.client() as client:
        run = client.start(tmp_path / "payout.yaml", params={"region": "south"}).id
        page = tabs.open("/")
        rows, dialog = page.get_by_role("region", name="Waiting for"), page.get_by_role("dialog")
        expect(rows).to_contain_text("region=south")
        rows.get_by_role("button", name="Approve…").click()
        expect(dialog).to_contain_text("region=south")
        dialog.get_by_label("Reason").fill("looks good")
        dialog.get_by_label("Reason").hover()
        page.mouse.down()
        page.mouse.move(5, 5)
        page.mouse.up()
        client.decline(run, "ok")
        expect(rows).to_be_hidden()
        dialog.get_by_role("button", name="Approve").click()
        expect(dialog.get_by_role("alert")).to_be_visible()
        expect(dialog.get_by_label("Reason")).to_have_value("looks good")

        def be_faster(route):
            client.decline(run, "ok")
            route.continue_()

        client.wait(run)
        client.retry(run)
        page.goto(f"/#/runs/{run}")
        page.route("**/answer", be_faster)
        page.get_by_role("region", name="Approval ok").get_by_role("button", name="Approve").click()
        expect(page.get_by_role("dialog", name="Your last action failed")).to_be_visible()
        client.wait(run)
        client.delete(run)
        client.delete_workflow("payout")
