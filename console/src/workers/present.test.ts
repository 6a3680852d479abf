import { expect, test } from "vitest"
import type { Worker } from "../api/types"
import { conditionOf, describeIsolation, describeSlots, order, sentence } from "./present"

const worker = (name: string, fields: Partial<Worker> = {}): Worker => ({
  session: 1,
  name,
  group: "default",
  slots: 4,
  busy: 1,
  state: "LIVE",
  since: "2026-01-15T00:00:00.000Z",
  connected: true,
  silent_since: null,
  draining: false,
  endpoints: 0,
  cpu: 10,
  memory: 2 ** 30,
  containment: "cgroup",
  isolation: "files",
  isolation_gap: "",
  isolation_on: true,
  trouble: "",
  stuck: 0,
  resources: null,
  ...fields,
})

test.each([
  ["live", {}],
  ["silent", { connected: false, draining: true }],
  ["troubled", { trouble: "no space left", draining: true }],
  ["draining", { draining: true }],
  ["drained", { draining: true, busy: 0 }],
  ["ended", { state: "ENDED", connected: false }],
] as const)("a worker is %s", (condition, fields) =>
  expect(conditionOf(worker("w1", fields))).toBe(condition),
)

const silent = worker("w3", { connected: false })
const broken = worker("w4", { trouble: "no space left" })

test("workers that need a person come first, ended ones apart", () => {
  const all = [worker("w1"), worker("w2", { state: "ENDED" }), silent, broken]
  const { live, ended } = order(all)
  expect(live.map(({ name }) => name)).toEqual(["w3", "w4", "w1"])
  expect(ended.map(({ name }) => name)).toEqual(["w2"])
})

test.each([
  [[], "No workers are running"],
  [[worker("w1")], "w1 is healthy"],
  [[worker("w1"), worker("w2")], "Both workers are healthy"],
  [[worker("w1"), silent, broken], "w4 cannot start tasks, w3 is not responding"],
  [[silent, silent], "2 workers are not responding"],
])("the sentence names what is wrong: %#", (live, text) => expect(sentence(live)).toBe(text))

test("only slots of workers that answer are counted", () =>
  expect(describeSlots([worker("w1"), worker("w2"), silent])).toBe("2 of 8 slots busy"))

test("a problem that only the leader knows isn't called healthy", () => {
  expect(sentence([worker("w1")], ["w1: tasks keep failing"])).toBe("w1: tasks keep failing")
})

test("a level is only shown while isolation is on", () => {
  expect(describeIsolation({ isolation: "full", isolation_on: true })).toContain("full")
  expect(describeIsolation({ isolation: "full", isolation_on: false })).toBe("Isolation is off")
})
