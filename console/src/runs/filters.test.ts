import { expect, test } from "vitest"
import { type Filters, fromLocal, readFilters, toLocal, toQuery, toRoute } from "./filters"

const read = (text: string) => readFilters(new URLSearchParams(text))
const NOW = Date.UTC(2026, 0, 15, 12, 3)

test.each([
  "/runs",
  "/runs?state=failed&state=running",
  "/runs?workflow=orders&param.day=2026-01-15&param.day=x%26y",
  "/runs?last=24h",
  "/runs?tag=sales&owner=data-eng",
  "/runs?state=failed&backfill=bf-k3v7x2m4q7ab",
  "/runs?parent=zsxazcb6azax",
  "/runs?since=2026-01-15T00%3A00%3A00.000Z&until=2026-01-16T00%3A00%3A00.000Z",
])("the address %s keeps its filters", (route) => {
  expect(toRoute(read(route.slice("/runs?".length)))).toBe(route)
})

test("a link may ask for what has not ended, and in capitals", () => {
  expect(read("state=open").states).toEqual(["running", "queued", "paused"])
  expect(read("state=FAILED&state=nonsense").states).toEqual(["failed"])
})

test("the request has the states of the API, and params only with a workflow", () => {
  expect(toQuery(read("state=running&param.a=1"), NOW)).toEqual({
    state: ["RUNNING", "CANCELLING"],
  })
  expect(toQuery(read("workflow=w&param.a=1"), NOW)).toMatchObject({
    workflow: "w",
    "param.a": "1",
  })
})

test("the last hour begins a little earlier, so that the request stays the same", () => {
  const filters: Filters = { ...read(""), last: "1h" }
  expect(toQuery(filters, NOW).since).toBe("2026-01-15T11:00:00.000Z")
  expect(toQuery({ ...filters, last: "7d" }, NOW).since).toBe("2026-01-08T12:00:00.000Z")
  expect(toQuery(filters, NOW + 60_000).since).toBe("2026-01-15T11:00:00.000Z")
})

test("times in fields are those of the browser", () => {
  const text = toLocal("2026-01-15T12:30:00.000Z")
  expect(text).toMatch(/^2026-01-1\dT\d\d:\d\d$/)
  expect(fromLocal(text)).toBe("2026-01-15T12:30:00.000Z")
  expect([toLocal("x"), fromLocal("")]).toEqual(["", ""])
})
