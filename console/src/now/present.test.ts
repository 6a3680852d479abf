import { describe, expect, test } from "vitest"
import type {
  Explanation,
  Failing,
  Overview,
  Reason,
  Run,
  RunBrief,
  WorkflowSummary,
} from "../api/types"
import {
  describeFailure,
  explainWait,
  follow,
  keepRows,
  NOTHING,
  pitchOf,
  sentence,
} from "./present"
import { groupDates } from "./present_dates"
import { chooseJobs } from "./present_jobs"

const NOW = Date.UTC(2026, 0, 15, 2, 41)
const time = (secondsAgo: number) => new Date(NOW - secondsAgo * 1000).toISOString()

function run(id: string, seq: number, more: Partial<Run> = {}): Run {
  return {
    id,
    seq,
    workflow: "orders",
    version: 1,
    state: "FAILED",
    reason: "",
    params: {},
    priority: 0,
    tick: time(60),
    tick_local: null,
    created: time(60),
    started: time(60),
    ended: time(30),
    tasks: 1,
    counts: {},
    failure: {
      task: "check",
      attempt: 1,
      tries: 1,
      exit: 1,
      error: "no rows",
      more: 0,
      call: "",
      worker: "",
    },
    trial: false,
    deadline: null,
    late: "",
    backfill: "",
    dag_run: null,
    job: null,
    cleaning: [],
    warnings: [],
    parent: null,
    parent_task: "",
    replaced_by: null,
    ...more,
  }
}

function workflow(name: string, failed: Run | null, history: RunBrief[] = []): WorkflowSummary {
  const failing = failed && { run: failed, since: time(30), in_a_row: 1, newest_version: 1 }
  return { name, paused: false, newest: history[0] ?? null, failing, history, tags: [], owners: [] }
}

function overview(workflows: WorkflowSummary[], running: Run[] = []): Overview {
  const none = { count: 0, runs: [] }
  return {
    revision: 1,
    runs: [],
    workflows,
    more: 0,
    jobs: [],
    held: 0,
    failed_backfills: [],
    failed_runs: [],
    outdated: {},
    to_repair: {},
    conditions: [],
    running: { count: running.length, runs: running },
    waiting: none,
    next: [],
  }
}

const names = (items: { name: string }[]) => items.map(({ name }) => name)

describe("workflows that fail", () => {
  const a = run("aaaa", 1)
  const b = run("bbbb", 2)
  const both = follow(NOTHING, overview([workflow("b", b), workflow("a", a)]), NOW)

  test("are first in the order of the server, the others follow", () => {
    const more = follow(NOTHING, overview([workflow("a", a), workflow("x", null)]), NOW)
    expect(names(both.trouble)).toEqual(["b", "a"])
    expect([names(more.trouble), names(more.others)]).toEqual([["a"], ["x"]])
  })

  test("keep their place when one fails again; a new one comes on top", () => {
    const again = overview([
      workflow("c", run("cccc", 4)),
      workflow("a", run("dddd", 3)),
      workflow("b", b),
    ])
    const next = follow(both, again, NOW)
    expect(names(next.trouble)).toEqual(["c", "b", "a"])
    expect(next.trouble[2]?.failing.run.id).toBe("dddd")
  })

  test("stay while their run runs again, and for a moment after it has succeeded", () => {
    const older = run("oooo", 0)
    const running = { ...a, state: "RUNNING" as const, ended: null }
    const during = follow(both, overview([workflow("a", older, [running])]), NOW)
    expect(during.trouble[0]).toMatchObject({ state: "RUNNING", failing: { run: { id: "aaaa" } } })
    expect(sentence(during)).toBe("Nothing needs your attention")
    const done = { ...a, state: "SUCCEEDED" as const, ended: time(1) }
    const after = follow(during, overview([workflow("a", null, [done])]), NOW)
    expect(after.trouble[0]?.state).toBe("SUCCEEDED")
    expect(sentence(after)).toBe("All is well")
    const later = follow(after, overview([workflow("a", null, [done])]), NOW + 60_000)
    expect([names(later.trouble), names(later.others)]).toEqual([[], ["a"]])
  })

  test("come after the cluster's errors, and before its warnings", () => {
    const down = { kind: "server_down", subject: "s3", severity: "error" } as const
    const skips = { kind: "skipped_ticks", subject: "load", severity: "warning" } as const
    expect(sentence(both, { conditions: [down, skips] })).toBe(
      "Server s3 is down, and 2 workflows need attention",
    )
    expect(sentence(NOTHING, { conditions: [down, down] })).toBe("The cluster has 2 problems")
    expect(sentence(NOTHING, { conditions: [{ ...down, kind: "new_kind" }] })).toBe("New kind")
    expect(sentence(both, { conditions: [skips] })).toBe("2 workflows need attention")
    expect(sentence(NOTHING, { conditions: [skips] })).toBe("load keeps skipping run dates")
  })

  test("are counted in the sentence", () => {
    expect(sentence(both)).toBe("2 workflows need attention")
    expect(sentence({ ...both, trouble: both.trouble.slice(1) }, { stuck: 3 })).toBe(
      "1 workflow needs attention",
    )
    expect(sentence(NOTHING)).toBe("All is well")
    expect(sentence(NOTHING, { stuck: 3, services: 1 })).toBe("1 service needs attention")
    expect(sentence(both, { services: 1 })).toBe("2 workflows and 1 service need attention")
    expect(sentence(both, { dated: ["a", "c"], asked: 1, jobs: 2 })).toBe(
      "3 workflows, 1 approval and 2 jobs need attention",
    )
  })
})

test("all is not well while work is held, a job has failed, a run is late or something is unknown", () => {
  expect(sentence(NOTHING, { held: 2, stuck: 1 })).toBe("Work is held after a restore")
  expect(sentence(NOTHING, { jobs: 1 })).toBe("1 job needs attention")
  expect(sentence({ ...NOTHING, running: [run("a", 1, { late: "not done" })] })).toBe(
    "1 run is late",
  )
  expect(sentence(NOTHING, { isIncomplete: true })).toBe("Part of the status is unknown")
})

describe("jobs", () => {
  const job = (id: string, by: string, more: Partial<Run> = {}) =>
    run(id, 1, { job: { command: "python train.py", by }, ...more })
  const shown = (jobs: Run[], name: string, has_users = true) => {
    const { title, runs, failed } = chooseJobs(jobs, { name, has_users }, NOW)
    return [title, runs.map(({ id }) => id).join(""), failed]
  }

  test("are yours, or those of others if you have none", () => {
    const jobs = [job("a", "ann", { state: "SUCCEEDED" }), job("b", "bob")]
    expect(shown(jobs, "ann")).toEqual(["Your jobs", "a", 0])
    expect(shown(jobs, "bob")).toEqual(["Your jobs", "b", 1])
    expect(shown(jobs, "cy")).toEqual(["Recent jobs", "ab", 0])
    expect(shown(jobs.slice(1), "user", false)).toEqual(["Recent jobs", "b", 1])
  })

  test("count as failed for a day, or until the next one of their name", () => {
    const again = job("a", "ann", { state: "RUNNING", ended: null })
    expect(shown([again, job("b", "ann")], "ann")).toEqual(["Your jobs", "ab", 0])
    const old = [2, 8].map((days) => job(String(days), "ann", { ended: time(days * 86_400) }))
    expect(shown(old, "ann")).toEqual(["Your jobs", "2", 0])
  })
})

test("running runs keep their rows, and new ones fill the gaps", () => {
  const [a, b, c, d] = ["a", "b", "c", "d"].map((id, index) => run(id, index)) as [
    Run,
    Run,
    Run,
    Run,
  ]
  const ids = (rows: (Run | null)[]) => rows.map((row) => row?.id ?? "-").join("")
  const first = keepRows([], [a, b, c])
  expect(ids(first)).toBe("abc")
  expect(ids(keepRows(first, [b, c]))).toBe("-bc")
  expect(ids(keepRows(first, [c, d]))).toBe("d-c")
  expect(ids(keepRows(first, [a]))).toBe("a")
})

test("a run that has begun just now is not listed as waiting", () => {
  const runs = [run("a", 1), run("b", 2, { created: time(1) })]
  const seen = follow(NOTHING, { ...overview([]), waiting: { count: 7, runs } }, NOW).waiting
  expect([seen.count, seen.runs.map(({ id }) => id)]).toEqual([6, ["a"]])
})

describe("a run that waits", () => {
  const waiting = run("a", 1, { created: time(90), reason: "max_active_runs: 1 of 1 active" })
  const explain = (code: Reason["code"], text: string): Explanation => {
    const reasons = [{ code, text, names: [], since: null, until: null }]
    return { run: "a", workflow: "orders", state: "QUEUED", reasons, tasks: [], tasks_left: 0 }
  }

  test("has its own reason until the explanation has come", () => {
    expect(explainWait(waiting, undefined, NOW)).toMatchObject({
      why: "max_active_runs: 1 of 1 active",
      isStuck: false,
    })
    const explained = explainWait(waiting, explain("queue-limit", "x"), NOW)
    expect(explained).toMatchObject({ why: "x", isStuck: false })
  })

  test("needs a person if no worker can take it, and not only for a moment", () => {
    const explanation = explain("no-worker", "no worker in group gpu")
    expect(explainWait(waiting, explanation, NOW).isStuck).toBe(true)
    expect(explainWait(waiting, explanation, NOW - 60_000).isStuck).toBe(false)
    expect(explainWait(waiting, explanation, NOW - 60_000).isBlocked).toBe(true)
    expect(sentence(NOTHING, { blocked: 1 })).toBe("1 run can't continue yet")
    expect(sentence(NOTHING, { stuck: 1 })).toBe("1 run is stuck")
  })
})

test.each([
  [1, 0, 1, "failed"],
  [3, 0, 1, "failed after 3 attempts"],
  [1, 5, 4, "failed, and 5 more, 4 runs in a row since 00:00"],
])("%i tries, %i more tasks, %i runs: %s", (tries, more, in_a_row, text) => {
  const failure = {
    task: "check",
    attempt: tries,
    tries,
    exit: 1,
    error: "no rows",
    more,
    call: "",
    worker: "",
  }
  const failing: Failing = {
    run: run("a", 1, { failure }),
    since: time(30),
    in_a_row,
    newest_version: 1,
  }
  // The time is that of the zone of this machine.
  expect(describeFailure(failing, NOW).replace(/\d\d:\d\d$/, "00:00")).toBe(text)
})

test("bars widen to fill the chart, up to a limit", () => {
  expect([0, 15, 100, 230].map((runs) => pitchOf(runs, 1000))).toEqual([48, 48, 10, 6])
})

test("a workflow's dates are together, without backfills whose dates are shown elsewhere", () => {
  const backfill = (workflow: string, own_dates: number) => ({
    id: "bf",
    workflow,
    dates: 2,
    own_dates,
  })
  const failed_backfills = [backfill("a", 2), backfill("a", 0), backfill("b", 0)]
  const none = { done: 0, running: 0, waiting: 0, failed: 0, missing: 0, outdated: 0 }
  const [outdated, failed] = [
    { ...none, outdated: 3 },
    { ...none, failed: 1 },
  ]
  const to_repair = { c: failed, d: failed, "a/eu": outdated, a: failed }
  expect([...groupDates({ failed_backfills, failed_runs: [], to_repair }, ["d"])]).toEqual([
    ["a", { runs: [], backfills: [backfill("a", 2)], toRepair: [["a/eu", outdated]] }],
    ["c", { runs: [], backfills: [], toRepair: [["c", failed]] }],
  ])
})
