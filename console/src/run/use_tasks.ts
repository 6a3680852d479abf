import { useMemo } from "react"
import { address, type Problem } from "../api/http"
import { CALM_MS, LIVE_MS, useRead } from "../api/queries"
import type { Graph, RunDetails, Task, TaskColumns, TaskList } from "../api/types"
import { isFinal } from "../states/states"
import { useReportTask } from "../tracking/report"
import {
  chooseTask,
  MANY_TASKS,
  rowsOfColumns,
  rowsOfTasks,
  type TaskRow,
  taskOfElement,
} from "./task_rows"

export interface Tasks {
  /** Null until they have arrived. */
  rows: TaskRow[] | null
  /** Only read for a large run, and for one with datasets. */
  graph: Graph | undefined
  /** Name of the task whose log is shown. */
  selected: string | undefined
  /** The same task with its attempts. */
  task: Task | undefined
  /** Name of the element in the address, as `load.17`, if the task runs for each one of a list. */
  element: string | undefined
  /** The tasks that were started again. Of a large run, only the selected one is known. */
  restarted: Task[]
  error: Problem | null
}

const isUncalled = (task: Task) => task.rules?.includes("called") && !task.elements?.total

/** Reads the tasks of a run. `asked` is the task in the address; without it the page chooses one. */
export function useTasks(run: RunDetails | undefined, asked: string | undefined): Tasks {
  // All attempts of a large run would be megabytes a second, so that it is read as columns.
  const isLarge = run !== undefined && run.tasks > MANY_TASKS
  const every = run && isFinal(run.state) ? CALM_MS : LIVE_MS
  const path = (view?: string) => address(["runs", run?.id ?? "", "tasks"], { view })
  const list = useRead<TaskList>(run && !isLarge ? path() : null, { every })
  const columns = useRead<TaskColumns>(isLarge ? path("brief") : null, { every })
  const graph = useRead<Graph>(
    isLarge || run?.datasets.length
      ? address(["workflows", run.workflow, "graph"], { version: run.version })
      : null,
    { isFixed: true },
  )
  const rows = useMemo(() => {
    if (list.data) return rowsOfTasks(list.data.items.filter((task) => !isUncalled(task)))
    return graph.data && columns.data ? rowsOfColumns(graph.data, columns.data) : null
  }, [list.data, graph.data, columns.data])
  const element = rows && asked ? taskOfElement(rows, asked) : undefined
  const mayHaveReport = run?.state === "SUCCEEDED" && !asked
  const report = useReportTask(run?.id ?? "", (mayHaveReport && list.data?.items) || [])
  const urgent = useMemo(
    () => (rows ? chooseTask(rows, run?.failure ?? null)?.name : run?.failure?.task),
    [rows, run?.failure],
  )
  const selected = element ?? asked ?? (report.isPending ? undefined : (report.name ?? urgent))
  const one = useRead<Task>(
    isLarge && selected ? address(["runs", run.id, "tasks", selected]) : null,
    { every, keep: true },
  )
  return {
    rows,
    graph: graph.data,
    selected,
    task: isLarge ? one.data : list.data?.items.find((task) => task.name === selected),
    element: element && asked,
    restarted: (list.data?.items ?? (one.data ? [one.data] : [])).filter((task) => task.restarted),
    error: list.error ?? columns.error ?? (isLarge ? graph.error : null) ?? one.error,
  }
}
