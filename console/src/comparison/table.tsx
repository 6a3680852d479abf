import { useMemo, useState } from "react"
import { count, number } from "../parts/text"
import { moment } from "../parts/time"
import { WideTable } from "../parts/wide_table"
import { href } from "../routes/hash"
import { Mark } from "../states/mark"
import { lookClass } from "../tracking/metric_chart"
import { valueText } from "../tracking/scale"
import { isLowerBetter } from "../tracking/scores"
import { useSettings } from "../tracking/settings"
import {
  type Column,
  cellOf,
  column,
  countNames,
  type Placed,
  paramText,
  type Row,
  STARTED,
} from "./rows"
import { MAX_DRAWN, type View } from "./use_view"

const PAGE = 100
/** Of the params, and of the metrics. */
const MAX_COLUMNS = 30

/** The params that differ, then the metrics; with `find`, whatever has it in its name. */
function chooseColumns({ rows, params, metrics, score, group }: View, find: string) {
  const all = (kind: "params" | "tags") => [...countNames(rows, kind).keys()].sort()
  const groups = [
    (find || rows.length === 1 ? all("params") : params).map((name) => column("params", name)),
    metrics.filter((name) => name !== score).map((name) => column("metrics", name)),
    (find ? all("tags") : []).map((name) => column("tags", name)),
  ].map((each) => each.filter(({ id }) => id.toLowerCase().includes(find.toLowerCase())))
  // Groups have only metrics, so those come first.
  if (group !== undefined) groups.reverse()
  const shown = groups.flatMap((each) => each.slice(0, MAX_COLUMNS))
  const hidden = groups.flat().length - shown.length
  if (rows.some(({ started }) => started !== undefined)) shown.push(STARTED)
  if (score !== undefined) shown.push(column("metrics", score))
  return { shown, hidden }
}

function cellText(row: Row, by: Column): string {
  const value = cellOf(row, by)
  if (value === undefined) return ""
  if (typeof value === "string") return paramText(value, 40)
  return by.kind === "started" ? moment(value, Date.now()) : valueText(value)
}

const flip = (ids: string[], id: string) =>
  (ids.includes(id) ? ids.filter((other) => other !== id) : [...ids, id]).join(" ")

interface TableProps {
  view: View
  /** What a row is, such as "Run". */
  noun: string
  onPoint: (id: string | undefined) => void
}

/** A row for each run. Its name and its score stay in view while the other columns scroll. */
export function ComparisonTable({ view, noun, onPoint }: TableProps) {
  const { rows, params, metrics, score, sort, placed, looks } = view
  const [settings, change] = useSettings()
  const [limit, setLimit] = useState(PAGE)
  const find = settings.get("column") ?? ""
  // biome-ignore lint/correctness/useExhaustiveDependencies: it reads only these parts of the view
  const columns = useMemo(
    () => chooseColumns(view, find),
    [rows, params, metrics, score, view.group, find],
  )
  const classOf = ({ kind, name }: Column) =>
    kind === "metrics" ? `right${name === score ? " comparison-score pinned" : ""}` : ""
  function sortBy({ id, kind, name }: Column) {
    const isBest = name === score ? view.isHigherBetter : !isLowerBetter(name)
    const isDescending =
      id === sort?.column.id
        ? !sort.isDescending
        : kind === "started" || (kind === "metrics" && isBest)
    change({ sort: id, desc: isDescending ? "1" : "" })
  }
  const direction = sort?.isDescending ? "descending" : "ascending"
  const rest = placed.length - limit
  return (
    <WideTable className="comparison" label="Table">
      <table>
        <thead>
          <tr>
            <th scope="col">{view.group === undefined ? noun : "Group"}</th>
            {columns.shown.map((each) => (
              <th
                key={each.id}
                scope="col"
                className={classOf(each)}
                aria-sort={each.id === sort?.column.id ? direction : undefined}
              >
                <button type="button" title={`Sort by ${each.id}`} onClick={() => sortBy(each)}>
                  {each.name}
                </button>
              </th>
            ))}
          </tr>
        </thead>
        <tbody onPointerLeave={() => onPoint(undefined)}>
          {placed.slice(0, limit).map((each, at) => (
            <tr
              key={each.row.id}
              className={each.row.isGroup ? "comparison-group" : undefined}
              onPointerEnter={() => onPoint(each.row.isGroup ? undefined : each.row.id)}
            >
              <NameCell
                view={view}
                placed={each}
                noun={noun}
                isOpen={(placed[at + 1]?.depth ?? 0) > each.depth}
                look={looks.get(each.row.id)}
                change={change}
              />
              {columns.shown.map((by) => (
                <td
                  key={by.id}
                  className={`number ${classOf(by)}`}
                  title={by === STARTED ? undefined : cellOf(each.row, by)?.toString()}
                >
                  {cellText(each.row, by)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {rest > 0 && (
        <button type="button" className="button" onClick={() => setLimit(limit + PAGE)}>
          {rest > PAGE ? `Show ${PAGE} more of ${number(rest)}` : `Show ${rest} more`}
        </button>
      )}
      {columns.hidden > 0 && (
        <p className="empty">Use “Find a column” to see {count(columns.hidden, "more column")}.</p>
      )}
    </WideTable>
  )
}

interface NameProps {
  view: View
  placed: Placed
  noun: string
  isOpen: boolean
  look: number | undefined
  change: (changes: Record<string, string>) => void
}

function NameCell({ view, placed: { row, depth, nested }, noun, isOpen, look, change }: NameProps) {
  const selected = view.selected.map(({ id }) => id)
  const isSelected = selected.includes(row.id)
  return (
    <th scope="row">
      <span className={`comparison-name ${look === undefined ? "" : lookClass(look)}`}>
        {row.isGroup ? (
          <>
            <i />
            <b className="cut-text">{row.name}</b>
          </>
        ) : (
          <>
            <input
              type="checkbox"
              checked={isSelected}
              disabled={!isSelected && selected.length >= MAX_DRAWN}
              aria-label={`Compare ${row.name}`}
              onChange={() => change({ draw: flip(selected, row.id) })}
            />
            <i style={{ marginRight: `${Math.min(depth, 4) * 14}px` }} />
            <Mark state={row.state} size={14} />
            <a className="text cut-text" href={href(row.path)} title={row.name}>
              {row.name}
            </a>
          </>
        )}
        {nested > 0 && (
          <button
            type="button"
            aria-expanded={isOpen}
            aria-label={`${count(nested, "run")} nested in ${row.name}`}
            onClick={() => change({ flipped: flip(view.flipped, row.id) })}
          >
            {row.isGroup ? count(nested, noun.toLowerCase()) : number(nested)}
          </button>
        )}
      </span>
    </th>
  )
}
