/** Which jobs the page "Now" shows, and which of them are news. */

import type { Me, Run } from "../api/types"
import { ms } from "../parts/time"

const DAY_MS = 86_400_000
const SHOW_ENDED_MS = 7 * DAY_MS
const MAX_SHOWN = 6

export interface ShownJobs {
  title: string
  runs: Run[]
  /** How many of your jobs failed in the last day, without a newer job of the same name. */
  failed: number
}

/** Returns your jobs, or those of others if you have none. Without users, all jobs are yours. */
export function chooseJobs(
  jobs: Run[],
  me: Pick<Me, "name" | "has_users">,
  now: number,
): ShownJobs {
  const age = ({ ended }: Run) => (ended ? now - ms(ended) : 0)
  const recent = jobs.filter((run) => age(run) < SHOW_ENDED_MS)
  const mine = recent.filter(({ job }) => !me.has_users || job?.by === me.name).slice(0, MAX_SHOWN)
  if (mine.length === 0)
    return { title: "Recent jobs", runs: recent.slice(0, MAX_SHOWN), failed: 0 }
  const newest = mine.filter(
    (run) => mine.find(({ workflow }) => workflow === run.workflow) === run,
  )
  const failed = newest.filter((run) => run.state === "FAILED" && age(run) < DAY_MS).length
  return { title: me.has_users ? "Your jobs" : "Recent jobs", runs: mine, failed }
}
