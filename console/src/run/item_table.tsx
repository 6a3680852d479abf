import { useState } from "react"
import { address } from "../api/http"
import { usePages } from "../api/pages"
import { CALM_MS, useRefreshAfter } from "../api/queries"
import type { Element, Task } from "../api/types"
import { ProblemText } from "../parts/problem_text"
import { number } from "../parts/text"
import { duration, ms } from "../parts/time"
import { href, runPath } from "../routes/hash"
import { State } from "../states/mark"
import { isFinal, tone } from "../states/states"
import { type Column, cellText, columnsOf, roundedText, sortBy } from "./item_columns"
import "./item_table.css"

const PAGE_ITEMS = 500

const lengthOf = ({ started, ended }: Element) =>
  started && ended ? ms(ended) - ms(started) : null

const errorOf = ({ state, reason }: Element) => (tone(state) === "bad" ? reason : null)

const OWN: Column<Element>[] = [
  { title: "Item", value: (item) => item.number },
  { title: "State", value: (item) => item.state },
  { title: "Duration", value: lengthOf },
]

/** The items of a mapped task with their inputs and results. A click on a heading sorts them. */
export function ItemTable({ run, task }: { run: string; task: Task }) {
  const place = ["runs", run, "tasks", task.name, "elements"]
  const path = address(place, { limit: PAGE_ITEMS, values: true })
  const { items = [], error, more } = usePages<Element>(path, !isFinal(task.state) && CALM_MS)
  useRefreshAfter(task.state, address(place))
  const [order, setOrder] = useState({ title: "Item", isDescending: false })
  const values: Column<Element>[] = [
    ...columnsOf(items, "input"),
    ...columnsOf(items, "result"),
    ...(items.some(errorOf) ? [{ title: "Error", value: errorOf }] : []),
  ]
  const columns = [...OWN, ...values]
  const sorted = columns.find(({ title }) => title === order.title)
  return (
    <div className="item-table">
      <ProblemText error={error} />
      <table>
        <thead>
          <tr>
            {columns.map(({ title }) => {
              const isSorted = title === order.title
              const direction = order.isDescending ? "descending" : "ascending"
              return (
                <th key={title} aria-sort={isSorted ? direction : undefined}>
                  <button
                    type="button"
                    className="button plain"
                    onClick={() =>
                      setOrder({ title, isDescending: isSorted && !order.isDescending })
                    }
                  >
                    {title}
                    {isSorted && (order.isDescending ? " ↓" : " ↑")}
                  </button>
                </th>
              )
            })}
          </tr>
        </thead>
        <tbody>
          {(sorted ? sortBy(items, sorted, order.isDescending) : items).map((item) => (
            <tr key={item.name}>
              <td>
                <a className="text" href={href(runPath(run, item.name))}>
                  {item.name}
                </a>
              </td>
              <td title={item.reason}>
                <State state={item.state} />
              </td>
              <td className="number">{item.ended && duration(lengthOf(item) ?? 0)}</td>
              {values.map(({ title, value }) => (
                <td key={title} className="mono cut-text" title={cellText(value(item))}>
                  {roundedText(value(item))}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {more && (
        <p className="empty">
          Only the first {number(items.length)} items are sorted.{" "}
          <button type="button" className="button" onClick={more}>
            Load more
          </button>
        </p>
      )}
    </div>
  )
}
