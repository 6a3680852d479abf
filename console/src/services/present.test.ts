import { expect, test } from "vitest"
import type { Replica, Service, VersionTraffic } from "../api/types"
import {
  conditionOf,
  describeErrors,
  describeLatency,
  describeVersion,
  explainedRuns,
  missingReasons,
  needsPerson,
  order,
  sentence,
  shortSince,
  takesRequests,
} from "./present"

const NOW = Date.parse("2026-01-15T12:00:00.000Z")
const ago = (seconds: number) => new Date(NOW - seconds * 1000).toISOString()

const replica = (run: string, fields: Partial<Replica> = {}): Replica => ({
  run,
  version: 2,
  state: "READY",
  worker: "w1",
  attempt: 1,
  created: ago(9000),
  since: ago(9000),
  reason: "",
  down_since: null,
  model: "",
  ...fields,
})

const service = (name: string, fields: Partial<Service> = {}): Service => ({
  name,
  version: 2,
  live: 2,
  replicas: 2,
  ready: 2,
  stopped: false,
  updating: false,
  failing: false,
  restarts: 0,
  note: "",
  applied_at: ago(9000),
  workers: ["w1"],
  url: "http://127.0.0.1:8472/services/x/",
  url_problem: "",
  url_pending: false,
  members: [replica("a"), replica("b")],
  model: "",
  live_model: "",
  update: null,
  rejected: "",
  alias: "",
  actions: [],
  alias_rejected: "",
  scaling: "",
  errors: "",
  probation: 0,
  rolled_back: null,
  ...fields,
})

const missing = (seconds: number) =>
  replica("b", { state: "STARTING", down_since: ago(seconds), reason: "exit code 3" })

test.each<[string, Partial<Service>, boolean]>([
  ["ready", {}, false],
  ["stopped", { stopped: true, ready: 0 }, false],
  ["no replicas", { replicas: 0, ready: 0, members: [] }, false],
  ["starting", { ready: 0, live: 0, updating: true, members: [missing(5)] }, false],
  ["updating", { live: 1, updating: true }, false],
  ["starting", { ready: 1, members: [replica("a"), missing(59)] }, false],
  ["too few ready", { ready: 1, members: [replica("a"), missing(61)] }, true],
  ["not responding", { ready: 0, members: [missing(61)] }, true],
  ["starting", { ready: 0, live: 0, members: [missing(900)] }, false],
  ["not responding", { ready: 0, live: 0, members: [missing(901)] }, true],
  ["not responding", { ready: 0, live: 0, members: [] }, true],
  ["not responding", { ready: 0, live: 0, members: [{ ...missing(61), worker: "" }] }, true],
  ["not responding", { ready: 0, live: 0, members: [{ ...missing(61), attempt: 2 }] }, true],
  ["not responding", { ready: 0, live: 0, failing: true, members: [missing(2)] }, true],
  // A crash is certain: nobody has to wait for a minute.
  ["not responding", { ready: 0, failing: true, members: [missing(2)] }, true],
  ["update failing", { live: 1, updating: true, failing: true }, true],
])("a service is %s: %#", (condition, fields, isUrgent) => {
  expect(conditionOf(service("web", fields), NOW)).toBe(condition)
  expect(needsPerson(service("web", fields), NOW)).toBe(isUrgent)
})

test("replicas are missing since the first of them is", () => {
  const both = [missing(20), replica("c", { down_since: ago(300) })]
  expect(shortSince(service("web", { ready: 0, members: both }))).toBe(NOW - 300_000)
  expect(shortSince(service("web"))).toBeNull()
})

test("a sleeping service is healthy and can be opened", () => {
  const asleep = service("web", { replicas: 0, ready: 0, scaling: "0 to 3 replicas" })
  expect(sentence([asleep], NOW)).toBe("web is healthy")
  expect(takesRequests(asleep)).toBe(true)
  for (const other of [{ stopped: true }, { failing: true }, { scaling: "" }])
    expect(takesRequests({ ...asleep, ...other })).toBe(false)
})

const down = service("churn", { ready: 0, failing: true })
const few = service("maps", { ready: 1, members: [replica("a"), missing(90)] })

test("services that need a person come first", () =>
  expect(order([service("a"), few, down], NOW).map(({ name }) => name)).toEqual([
    "churn",
    "maps",
    "a",
  ]))

test.each([
  [[], ""],
  [[service("a")], "a is healthy"],
  [[service("a"), service("b", { errors: "9 of 9 requests failed" })], "b is failing requests"],
  [[service("a"), service("b")], "Both services are healthy"],
  [[service("a"), few, down], "churn is not responding, maps has too few replicas"],
  [[service("a", { stopped: true, ready: 0 })], "No services are running"],
  [[service("a", { ready: 0, live: 0, members: [missing(1)] })], "1 service is starting"],
])("the sentence names what is wrong: %#", (services, text) =>
  expect(sentence(services, NOW)).toBe(text),
)

test("each reason is there once, and that of the scheduler replaces that of the service", () => {
  const waits = replica("c", { worker: "", down_since: ago(90), reason: "waits for a worker" })
  const found = service("web", { ready: 0, members: [missing(90), missing(80), waits] })
  expect(explainedRuns([found])).toEqual(["c"])
  expect(missingReasons(found, new Map([["c", "needs 900 GiB"]]))).toEqual([
    { reason: "exit code 3", replicas: 2 },
    { reason: "needs 900 GiB", replicas: 1 },
  ])
})

test("an update names both versions", () => {
  expect(describeVersion(service("web"))).toBe("revision 2")
  expect(describeVersion(service("web", { live: 1, updating: true }))).toBe(
    "revision 1 → revision 2",
  )
})

test("a rejection needs a person, and names what serves", () => {
  const fields = { live: 1, model: "churn@3", live_model: "churn@2", rejected: "it fails" }
  expect(describeVersion(service("web", fields))).toBe("churn@2 (revision 1)")
  expect(sentence([service("web", fields)], NOW)).toBe("web rejected an update")
})

test.each<[Partial<VersionTraffic>, string, string]>([
  [{ requests: 0 }, "", ""],
  [{ requests: 500, p50_ms: 2.83, p95_ms: 1448 }, "no errors", "p50 2.8 ms, p95 1.4 s"],
  [{ requests: 6, refused: 6, p50_ms: null, p95_ms: null }, "6 refused", ""],
  [{ requests: 3000, failed: 12 }, "12 errors, 0.4 %", ""],
  [{ requests: 90000, failed: 1 }, "1 error, under 0.1 %", ""],
])("requests %j read as %s", (fields, errors, latency) => {
  const none = { version: 2, refused: 0, failed: 0, repeated: 0, waiting: 0 }
  const traffic = {
    ...none,
    requests: 0,
    p50_ms: null,
    p95_ms: null,
    p99_ms: null,
    model: "",
    ...fields,
  }
  expect([describeErrors(traffic), describeLatency(traffic)]).toEqual([errors, latency])
})
