import { expect, test } from "vitest"
import { fitSelection, selectionText, span, toggle } from "./picks"

function cell(task: string, day: number, isDated = true) {
  const tick = `2026-01-0${day}T00:00:00Z`
  return { task, run: { id: `r${day}`, tick, tick_local: isDated ? tick : null } }
}

test("two cells span the dated runs between them", () => {
  const all = [5, 4, 3, 2, 1].map((day) => cell("", day, day !== 3).run)
  const { tasks, runs } = span(toggle([cell("a", 4)], cell("b", 1), true), all)
  expect([tasks, runs.map(({ id }) => id)]).toEqual([
    ["a", "b"],
    ["r1", "r2", "r4"],
  ])
})

test("without dates, a click on another run replaces the selection", () => {
  expect(toggle([cell("a", 1)], cell("a", 2), false)).toEqual([cell("a", 2)])
  expect(toggle([cell("a", 1, false)], cell("a", 2), true)).toEqual([cell("a", 2)])
})

test("a second click removes a cell", () => {
  expect(toggle([cell("a", 1)], cell("a", 1), true)).toEqual([])
})

test("a long selection is cut to what a request can carry, and a title can show", () => {
  const names = Array.from({ length: 1000 }, (_, at) => `load.${1000 + at}`)
  expect(fitSelection(names)).toEqual(names.slice(0, 500))
  expect(selectionText(names)).toBe("load.1000, load.1001, load.1002 and 997 more")
  expect(selectionText(["a", "b", "c"])).toBe("a, b, c")
})
