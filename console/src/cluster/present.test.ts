import { expect, test } from "vitest"
import type { Cluster, HealthCondition, Member, Worker } from "../api/types"
import {
  adviceToShow,
  describeLag,
  majority,
  markOf,
  sentence,
  splitCommands,
  workerHealth,
} from "./present"

const member = (name: string, fields: Partial<Member> = {}): Member => ({
  name,
  id: name,
  address: "10.0.0.1:8470",
  role: "voter",
  state: "follows",
  behind: 0,
  complaint: "",
  copies_logs: false,
  complete: true,
  apply_version: 2,
  cpu: 3,
  memory: 2 ** 30,
  lacks: 0,
  disk: 0,
  ...fields,
})

const cluster = (members: Member[], fields: Partial<Cluster> = {}): Cluster => ({
  cluster: "c",
  history: "h",
  server: "s1",
  leader: "s1",
  led: 1_000,
  term: 2,
  commit: 10,
  applied: 10,
  members,
  can_lose: 1,
  advice: [],
  growth_advice: "",
  is_node: false,
  needs_key_backup: false,
  conditions: [],
  apply_version: 2,
  held_back: [],
  ...fields,
})

const three = [member("s1", { state: "leads" }), member("s2"), member("s3")]

test.each([
  [{}, "The cluster can lose 1 of 3 servers"],
  [{ can_lose: 0 }, "The cluster cannot lose any of its 3 voting servers"],
  [{ can_lose: null }, "s1 is the leader"],
  [{ can_lose: -1, leader: null }, "No leader: the cluster can't accept changes"],
])("the sentence says what may fail: %#", (fields, text) =>
  expect(sentence(cluster(three, fields))).toBe(text),
)

test("a learner does not count for the majority, a lost voter does", () => {
  const members = [...three, member("s4", { role: "learner" }), member("s5", { role: "lost" })]
  expect(majority(cluster(members))).toEqual({ votes: [true, true, true, false], needed: 3 })
})

test("a lone server shows all advice but that on adding servers", () => {
  const held = "work is held after a restore (3): grampus cluster held"
  const growth_advice = "Let two more servers join"
  const advice = [growth_advice, held]
  expect(adviceToShow(cluster([member("s1")], { advice, growth_advice }))).toEqual([held])
  expect(adviceToShow(cluster(three, { advice }))).toEqual(advice)
})

test.each([
  [{}, "up to date"],
  [{ behind: 1204 }, "1,204 entries behind"],
  [{ behind: null }, ""],
  [{ lacks: 3 }, "missing 3 run files"],
])("a server that lags says by how much: %#", (fields, text) =>
  expect(describeLag(member("s2", fields))).toBe(text),
)

const commands = (text: string) =>
  splitCommands(text)
    .filter(({ isCommand }) => isCommand)
    .map((part) => part.text)

test.each([
  [
    "s3 does not respond at 127.0.0.1:8490. Start it again; if its folder is lost: grampus cluster replace s3",
    ["grampus cluster replace s3"],
  ],
  [
    "Let two more servers join: grampus cluster token, then grampus server start --join HOST:PORT --token-file FILE",
    ["grampus cluster token", "grampus server start --join HOST:PORT --token-file FILE"],
  ],
  ["s2 runs an older Grampus (apply version 1). Install the new one.", []],
])("commands are found in the advice: %#", (text, found) => {
  expect(commands(text)).toEqual(found)
  expect(
    splitCommands(text)
      .map((part) => part.text)
      .join(""),
  ).toBe(text)
})

test("a worker is healthy only if the leader knows of no problem either", () => {
  const fields = {
    a: {},
    b: { draining: true },
    c: {},
    d: { connected: false, stuck: 1 },
    e: { stuck: 1 },
    f: { state: "ENDED" },
  }
  const workers = Object.entries(fields).map(
    ([name, own]) => ({ name, state: "LIVE", connected: true, ...own }) as Worker,
  )
  const conditions = [
    { kind: "worker_failing", subject: "c" },
    { kind: "server_down", subject: "a" },
  ] as HealthCondition[]
  expect(
    workerHealth(workers, conditions).map(({ worker, text }) => `${worker.name} ${text}`),
  ).toEqual([
    "c tasks keep failing",
    "d not responding",
    "e has stuck tasks",
    "a healthy",
    "b drained",
  ])
})

test("a server with a full disk gets no check mark", () => {
  const conditions = [{ kind: "low_disk", subject: "a" }] as HealthCondition[]
  const marks = ["a", "b"].map((name) => markOf({ name, state: "follows" } as Member, conditions))
  expect(marks).toEqual(["ADVICE", "SUCCEEDED"])
})

test("advice that a condition already gives is shown once", () => {
  const conditions = [{ kind: "no_leader" }] as HealthCondition[]
  const advice_kinds = { "There is no leader.": "no_leader", "A disk is full.": "low_disk" }
  const advice = [...Object.keys(advice_kinds), "Two voters tolerate no failure."]
  expect(adviceToShow(cluster(three, { conditions, advice, advice_kinds }))).toEqual(
    advice.slice(1),
  )
})
