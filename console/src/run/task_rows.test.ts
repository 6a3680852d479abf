import { expect, test } from "vitest"
import {
  barPlace,
  chooseTask,
  findTasks,
  type TaskRow,
  tableOrder,
  taskOfElement,
} from "./task_rows"

const rows = (...states: string[]): TaskRow[] =>
  states.map((state, index) => ({
    name: `task_${index}`,
    index,
    task_group: "",
    operator: "",
    kind: "shell",
    after: [],
    rules: [],
    state,
    started: state === "SUCCEEDED" ? 1 : null,
    ended: null,
    bars: [],
  }))

test.each([
  [["SUCCEEDED", "RUNNING", "FAILED", "TIMED_OUT"], 2],
  [["SUCCEEDED", "WAITING", "STARTING", "RUNNING"], 2],
  [["SUCCEEDED", "WAITING", "RETRYING", "READY"], 2],
  [["SUCCEEDED", "WAITING", "WAITING"], 1],
  [["SUCCEEDED", "SUCCEEDED", "SKIPPED"], 1],
  [["CANCELLED", "CANCELLED"], 0],
  [["SUCCEEDED", "NEW_STATE"], 1],
])("of %j the page selects number %i", (states, index) => {
  expect(chooseTask(rows(...states), null)?.index).toBe(index)
})

test("the page selects the task that failed first, not the first in the list", () => {
  const failure = {
    task: "task_1",
    attempt: 1,
    tries: 1,
    exit: 1,
    error: "",
    more: 1,
    call: "",
    worker: "",
  }
  expect(chooseTask(rows("FAILED", "FAILED"), failure)?.index).toBe(1)
  expect(chooseTask([], failure)).toBeUndefined()
})

test.each(["SUCCEEDED", "RUNNING"])("a dynamic run opens at its function: %s", (state) => {
  const tasks = rows("SUCCEEDED", "SUCCEEDED", state).map((row) => ({
    ...row,
    rules: [row.index === 0 ? "dynamic" : "called"],
  }))
  expect(chooseTask(tasks, null)?.index).toBe(0)
})

test("failed tasks are first only in a long table", () => {
  expect(tableOrder(rows("SUCCEEDED", "FAILED")).map((row) => row.index)).toEqual([0, 1])
  const many = rows(...Array<string>(300).fill("SUCCEEDED"), "FAILED")
  expect(
    tableOrder(many)
      .map((row) => row.index)
      .slice(0, 2),
  ).toEqual([300, 0])
})

test("a bar of an earlier round or by another clock stays in the chart", () => {
  const place = (started: number, ended: number | null) =>
    barPlace({ state: "RUNNING", started, ended }, 1_000, 2_000)
  expect(place(1_250, null)).toEqual({ left: 25, width: 75 })
  expect(place(0, 500)).toEqual({ left: 0, width: 0 })
  expect(place(3_000, null)).toEqual({ left: 100, width: 0 })
})

test("tasks are found by name and by state", () => {
  const tasks = rows("SUCCEEDED", "FAILED", "TIMED_OUT")
  const found = (text: string) => findTasks(tasks, text).map((row) => row.index)
  expect(found("TASK_1 ")).toEqual([1])
  expect(found("timed out")).toEqual([2])
  expect(found(" ")).toEqual([0, 1, 2])
  expect(found("x")).toEqual([])
})

test.each([
  ["task_0.17", "task_0"],
  ["task_0", undefined],
  ["task_0.x", undefined],
  ["other.17", undefined],
])("%s is an element of %s", (name, task) => {
  expect(taskOfElement(rows("RUNNING"), name)).toBe(task)
})
