/** Gives each workflow one item on the page "Now", whatever is wrong with it. */

import { workflowOf } from "../api/rights"
import type { Overview } from "../api/types"
import { count } from "../parts/text"

export type Counts = Overview["to_repair"][string]

/** The runs and dates of a workflow that need a person, apart from its failing run. */
export interface Dates {
  runs: Overview["failed_runs"]
  backfills: Overview["failed_backfills"]
  toRepair: [schedule: string, counts: Counts][]
}

/** Returns them by workflow, those with failed backfills first. `failing` have an item already. */
export function groupDates(
  overview: Pick<Overview, "failed_backfills" | "failed_runs" | "to_repair">,
  failing: string[],
): Map<string, Dates> {
  const found = new Map<string, Dates>()
  function of(workflow: string): Dates {
    const dates = found.get(workflow) ?? { runs: [], backfills: [], toRepair: [] }
    found.set(workflow, dates)
    return dates
  }
  for (const backfill of overview.failed_backfills ?? []) {
    if (backfill.own_dates !== 0) of(backfill.workflow).backfills.push(backfill)
  }
  for (const run of overview.failed_runs ?? []) of(run.workflow).runs.push(run)
  for (const [schedule, counts] of Object.entries(overview.to_repair ?? {})) {
    const workflow = workflowOf(schedule)
    const backfills = found.get(workflow)?.backfills ?? []
    const inBackfills = backfills.reduce((sum, each) => sum + each.own_dates, 0)
    const shown = inBackfills + (failing.includes(workflow) ? 1 : 0)
    if (counts.failed > shown || counts.missing + counts.outdated > 0) {
      of(workflow).toRepair.push([schedule, counts])
    }
  }
  return found
}

/** As "2 dates failed, 1 date missing". */
export function describeCounts(counts: Counts): string {
  const states = (["failed", "missing", "outdated"] as const).filter((state) => counts[state] > 0)
  return states.map((state) => `${count(counts[state], "date")} ${state}`).join(", ")
}
