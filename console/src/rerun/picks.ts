/** The cells of the grid that someone has clicked, and the tasks and runs that they span. */

import type { Run } from "../api/types"

type Dated = Pick<Run, "id" | "tick" | "tick_local">

export interface Picked<R extends Dated = Run> {
  task: string
  run: R
}

/** Adds or removes a cell. Only runs for the dates of a schedule can form a range. */
export function toggle<R extends Dated>(
  picks: Picked<R>[],
  cell: Picked<R>,
  hasSchedule: boolean,
): Picked<R>[] {
  const others = picks.filter(({ task, run }) => task !== cell.task || run.id !== cell.run.id)
  if (others.length < picks.length) return others
  const fits = ({ run }: Picked<R>) =>
    run.id === cell.run.id || (hasSchedule && run.tick_local && cell.run.tick_local)
  return [...others.filter(fits), cell]
}

/** Returns the selected tasks, and the runs from the first picked date to the last. */
export function span<R extends Dated>(
  picks: Picked<R>[],
  all: R[],
): { tasks: string[]; runs: R[] } {
  const ids = new Set(picks.map(({ run }) => run.id))
  const times = picks.map(({ run }) => Date.parse(run.tick))
  const isBetween = (time: number) => time >= Math.min(...times) && time <= Math.max(...times)
  const runs = all
    .filter((run) =>
      ids.size > 1 ? run.tick_local && isBetween(Date.parse(run.tick)) : ids.has(run.id),
    )
    .sort((first, second) => Date.parse(first.tick) - Date.parse(second.tick))
  return { tasks: [...new Set(picks.map(({ task }) => task))], runs }
}

/** The names of a selection travel in an address, which proxies limit to about 8,000 characters. */
const MAX_SELECTION = 6_000

/** Returns as many of the first names as one request can select. */
export function fitSelection(names: string[]): string[] {
  let length = 0
  return names.filter((name) => {
    length += encodeURIComponent(`${name},`).length
    return length <= MAX_SELECTION
  })
}

/** As "a, b, c and 17 more". */
export const selectionText = (names: string[]): string =>
  names.slice(0, 3).join(", ") + (names.length > 3 ? ` and ${names.length - 3} more` : "")
