/** Adds the datasets to the rows of a graph, between their writers and their readers. */

import type { Graph, RunDetails } from "../api/types"
import { datasetPath } from "../routes/hash"
import type { TaskRow } from "./task_rows"

/** More would hide the tasks. */
export const MAX_DATASETS = 60

export interface GraphRow extends TaskRow {
  /** The page of a dataset. Tasks have none. */
  page?: string
  /** What selects it, if its name isn't unique. */
  id?: string
  /** It stands beside the name, in place of a duration. */
  note?: string
  /** It stands on the upper edge of the node. */
  caption?: string
}

type Uses = Pick<RunDetails, "id" | "datasets" | "private_datasets" | "has_drafts">

/** Returns the version that the writers have left, or else the one that the readers got. */
function versionIn(run: Uses, name: string, writers: string[], readers: string[]) {
  const lastUse = (tasks: string[]) =>
    run.datasets.findLast(
      (use) => use.name === name && tasks.includes(use.task.replace(/\.\d+$/, "")),
    )
  const wrote = lastUse(writers)?.wrote
  // A draft has no lasting number.
  if (wrote === 0) return run.has_drafts ? { version: undefined, trial: run.id } : undefined
  if (wrote) return { version: wrote, trial: run.private_datasets ? run.id : "" }
  const read = lastUse(readers)
  return read?.version && !read.is_draft
    ? { version: read.version, trial: read.trial && run.id }
    : undefined
}

export function withDatasets(tasks: TaskRow[], graph?: Graph, run?: Uses): GraphRow[] {
  if (!graph?.datasets?.length || graph.datasets.length > MAX_DATASETS) return tasks
  const rows: GraphRow[] = tasks.map((task) => ({ ...task }))
  const byName = new Map(rows.map((row) => [row.name, row]))
  const rowsAt = (positions: number[]) =>
    positions.flatMap((at) => byName.get(graph.tasks[at]?.name ?? "") ?? [])
  const namesOf = (some: TaskRow[]) => some.map(({ name }) => name)
  for (const dataset of graph.datasets) {
    const [writers, readers] = [rowsAt(dataset.writers), rowsAt(dataset.readers)]
    const used = run && versionIn(run, dataset.name, namesOf(writers), namesOf(readers))
    const after = new Set(writers.map(({ index }) => index))
    const index = rows.length
    for (const row of readers) row.after = [...row.after.filter((up) => !after.has(up)), index]
    rows.push({
      name: dataset.name,
      page: datasetPath(dataset.name, used?.version, used?.trial),
      index,
      // A kind of its own keeps it from being folded with others.
      kind: `dataset ${index}`,
      operator: used?.version ? `@${used.version}` : used ? "draft" : "dataset",
      task_group: "",
      after: [...after],
      rules: [],
      state: "",
      started: null,
      ended: null,
      bars: [],
    })
  }
  return rows
}
