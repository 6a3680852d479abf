/** Rows of the grid, and the way from one of its cells to the next. */

import { own } from "../api/names"
import type { Grid, Run, RunBrief } from "../api/types"
import { runDate } from "../run/tick"
import { tone } from "../states/states"
import { localTime } from "./facts"

export interface Cell {
  state: string
  /** True if there was more than one attempt. */
  isRepeated: boolean
}

/** A tick with its current run, or with the reason why it has none. */
export interface Column {
  key: string
  tick: string
  date: string
  /** One for each task. */
  letters: string
  run?: RunBrief
  details?: Run | undefined
  earlier: RunBrief[]
  skipped?: Grid["skipped"][number]
}

/** Returns the columns with the newest last. */
export function toColumns(grid: Grid): Column[] {
  const ran = grid.runs.map((run, index): Column => {
    const details = grid.details.find(({ id }) => id === run.id)
    return {
      key: run.id,
      tick: details?.tick ?? run.created,
      date: details ? runDate(details) : "",
      letters: grid.cells[index] ?? "",
      run,
      details,
      earlier: own(grid.earlier, run.id) ?? [],
    }
  })
  const others = grid.skipped.map((skipped): Column => {
    const { schedule, tick, local } = skipped
    return { key: schedule + tick, tick, date: localTime(local), letters: "", earlier: [], skipped }
  })
  return [...ran.reverse(), ...others].sort((a, b) => Date.parse(a.tick) - Date.parse(b.tick))
}

/** Returns the letters of each task. */
export const toRows = (tasks: string[], columns: Pick<Column, "letters">[]): string[] =>
  tasks.map((_, index) => columns.map(({ letters }) => letters[index] ?? "-").join(""))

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
