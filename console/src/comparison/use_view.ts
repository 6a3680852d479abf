import { useMemo } from "react"
import type { Source } from "../tracking/charts"
import type { Curves } from "../tracking/curves"
import { isLowerBetter, leadingNames } from "../tracking/scores"
import { useSettings } from "../tracking/settings"
import { groupLooks, groupRows, inTurns } from "./groups"
import {
  arrange,
  bestRow,
  type Column,
  column,
  differingParams,
  metricNames,
  paramText,
  type Row,
  type Sort,
  STARTED,
} from "./rows"

/** The curves of so many rows fit into a chart. */
export const MAX_DRAWN = 20

function parseColumn(id: string): Column | undefined {
  if (id === STARTED.id) return STARTED
  const kind = (["params", "metrics", "tags"] as const).find((each) => id.startsWith(`${each}.`))
  return kind && column(kind, id.slice(kind.length + 1))
}

const list = (text: string | null) => text?.split(" ") ?? []

/** The metric that ranks the rows, and in which direction. */
export function useRanking(rows: Row[]) {
  const [settings] = useSettings()
  const metrics = useMemo(() => metricNames(rows), [rows])
  const metric = metrics.find((name) => name === settings.get("score")) ?? metrics[0]
  const goal = settings.get("best")
  return {
    metrics,
    metric,
    isHigherBetter: goal ? goal === "highest" : !isLowerBetter(metric ?? ""),
  }
}

interface Ranking extends ReturnType<typeof useRanking> {
  /** The column with the score, if it isn't the metric's own. */
  score?: string | undefined
  /** True to list the best rows first until a column is clicked. */
  isSorted?: boolean
}

/** What a comparison shows of its rows. The address holds every choice, so that you can share it. */
export function useView(rows: Row[], ranking: Ranking) {
  const { metrics, metric, score = metric, isHigherBetter, isSorted } = ranking
  const [settings] = useSettings()
  const params = useMemo(() => differingParams(rows), [rows])
  const leading = useMemo(() => leadingNames(metrics, metric), [metrics, metric])
  const group = params.find((name) => name === settings.get("group"))
  const listed = useMemo(() => (group === undefined ? rows : groupRows(rows, group)), [rows, group])
  const best = useMemo(
    () => (score === undefined ? undefined : bestRow(rows, score, isHigherBetter)),
    [rows, score, isHigherBetter],
  )

  const [sortId, isDescending] =
    isSorted && score !== undefined && !settings.has("sort")
      ? [column("metrics", score).id, isHigherBetter]
      : [settings.get("sort") ?? "", settings.has("desc")]
  const sort = useMemo((): Sort | undefined => {
    const by = parseColumn(sortId)
    return by && { column: by, isDescending }
  }, [sortId, isDescending])
  // `flipped` has the parents that are not like the others.
  const [areClosed, flipped] = [settings.has("closed"), settings.get("flipped")]
  const placed = useMemo(
    () => arrange(listed, sort, (id) => list(flipped).includes(id) === areClosed),
    [listed, sort, areClosed, flipped],
  )

  const selection = settings.get("draw")
  const { selected, drawn, looks } = useMemo(() => {
    const selected = list(selection).flatMap((id) => listed.find((row) => row.id === id) ?? [])
    const all =
      group === undefined
        ? placed.map(({ row }) => row)
        : inTurns(arrange(listed, sort, () => true))
    const first = all.filter((row) => row.metrics.size > 0)
    const drawn = (selected.length > 0 ? selected : first).slice(0, MAX_DRAWN)
    if (group !== undefined) return { selected, drawn, looks: groupLooks(drawn) }
    // Where all rows fit, sorting and selecting don't change their colours.
    const order = rows.length > MAX_DRAWN ? drawn : rows
    return { selected, drawn, looks: new Map(drawn.map((row) => [row.id, order.indexOf(row)])) }
  }, [rows, listed, group, sort, placed, selection])

  return {
    ...{ rows, params, metrics, metric, score, leading, isHigherBetter, best, group },
    ...{ sort, placed, areClosed, flipped: list(flipped), selected, drawn, looks },
  }
}

export type View = ReturnType<typeof useView>

/** Such as "lr=0.01 depth=4". */
export const describeParams = (row: Row, params: string[], most: number): string =>
  params
    .filter((name) => row.params.has(name))
    .slice(0, most)
    .map((name) => `${name}=${paramText(row.params.get(name) ?? "", 24)}`)
    .join(" ")

/** `curves` has those of the drawn rows, as far as they have arrived. */
export const sourcesOf = (view: View, curves: (Curves | undefined)[]): Source[] =>
  view.drawn.flatMap((row, at) => {
    const label = `${row.name} ${describeParams(row, view.params, 2)}`.trim()
    const found = curves[at]
    return found ? [{ id: row.id, label, look: view.looks.get(row.id) ?? 0, curves: found }] : []
  })
