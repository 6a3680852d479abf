/** Rows of the grid, and the way from one of its cells to the next. */

import type { Grid, Run } from "../api/types"
import { tone } from "../states/states"

export interface Cell {
  state: string
  /** True if there was more than one attempt. */
  isRepeated: boolean
}

/** The letters of each task in the `count` newest runs, newest last. */
export function toRows({ tasks, cells }: Grid, count: number): string[] {
  const columns = cells.slice(0, count).reverse()
  return tasks.map((_, index) => columns.map((column) => column[index] ?? "-").join(""))
}

/** Sorts the runs by the date that they are for, latest first, as their labels say. */
export function byDate(grid: Grid, details: Pick<Run, "id" | "tick">[]): Grid {
  const ticks = new Map(details.map(({ id, tick }) => [id, tick]))
  const columns = grid.runs
    .map((run, index) => ({
      run,
      cells: grid.cells[index] ?? "",
      date: ticks.get(run.id) ?? run.created,
    }))
    .sort((first, second) => second.date.localeCompare(first.date))
  return { ...grid, runs: columns.map(({ run }) => run), cells: columns.map(({ cells }) => cells) }
}

/** Leaves only the tasks that have failed in one of these runs. */
export function withoutGoodTasks(grid: Grid): Grid {
  const isBad = (letter = "-") => tone(readCell(letter, grid.legend)?.state ?? "") === "bad"
  const wanted = grid.tasks.map((_, index) => grid.cells.some((cells) => isBad(cells[index])))
  return {
    ...grid,
    tasks: grid.tasks.filter((_, index) => wanted[index]),
    cells: grid.cells.map((cells) => [...cells].filter((_, index) => wanted[index]).join("")),
  }
}

/** Returns null if the version of that run has no such task. */
export function readCell(letter: string, legend: Grid["legend"]): Cell | null {
  if (letter === "-") return null
  const upper = letter.toUpperCase()
  return { state: legend[upper] ?? upper, isRepeated: letter !== upper }
}

export interface Place {
  row: number
  column: number
}

const STEPS: Record<string, [row: number, column: number]> = {
  ArrowUp: [-1, 0],
  ArrowDown: [1, 0],
  ArrowLeft: [0, -1],
  ArrowRight: [0, 1],
  Home: [0, Number.NEGATIVE_INFINITY],
  End: [0, Number.POSITIVE_INFINITY],
  PageUp: [-10, 0],
  PageDown: [10, 0],
}

/** Returns the cell to which `key` leads, or null if the key does not belong to the grid. */
export function move(rows: string[], from: Place, key: string): Place | null {
  const step = STEPS[key]
  if (!step) return null
  const within = (value: number, length: number) => Math.max(0, Math.min(length - 1, value))
  const [first = ""] = rows
  return {
    row: within(from.row + step[0], rows.length),
    column: within(from.column + step[1], first.length),
  }
}
