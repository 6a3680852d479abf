import { useVirtualizer } from "@tanstack/react-virtual"
import { useEffect, useRef, useState } from "react"
import { address } from "../api/http"
import { usePages } from "../api/pages"
import { CALM_MS, LIVE_MS, useRefreshAfter } from "../api/queries"
import type { Element, Run, Task } from "../api/types"
import { ProblemText } from "../parts/problem_text"
import { number } from "../parts/text"
import { took } from "../parts/time"
import { href, outputPath, subRunsPath } from "../routes/hash"
import { Mark } from "../states/mark"
import { isFinal, word } from "../states/states"
import { comparePath } from "../tracking/settings"
import { describeItem, shortText } from "./item_columns"
import "./elements.css"

const ROW_PX = 28
/** Number of elements in one answer. Further ones are read when they are scrolled into view. */
const PAGE_ELEMENTS = 100

/** States of the elements that are listed, by the name of the button. */
const CHOICES = {
  Failed: ["FAILED", "TIMED_OUT"],
  Running: ["READY", "RUNNING", "RETRYING"],
  All: [],
} as const
type Choice = keyof typeof CHOICES

interface ElementsProps {
  run: Run
  task: Task
  counts: NonNullable<Task["elements"]>
  /** Name of the element whose log is shown. */
  selected: string | undefined
  onSelect: (element: string) => void
  /** The first failed element, while nobody has chosen one. */
  onFirstFailed: (element: string | undefined) => void
  now: number
}

/** How far a task is that runs for each element of a list, and those elements: the failed ones first. */
export function Elements(props: ElementsProps) {
  const { run, task, counts, selected, onSelect, onFirstFailed, now } = props
  const [chosen, setChosen] = useState<Choice | null>(null)
  const isOver = isFinal(task.state)
  const choice = chosen ?? (counts.failed > 0 ? "Failed" : isOver ? "All" : "Running")
  const place = ["runs", run.id, "tasks", task.name, "elements"]
  const path = address(place, { state: [...CHOICES[choice]], limit: PAGE_ELEMENTS, values: true })
  const { items, error, more } = usePages<Element>(path, isOver ? CALM_MS : LIVE_MS)
  useRefreshAfter(task.state, address(place))
  const first = items?.find(({ state }) => state === "FAILED" || state === "TIMED_OUT")?.name
  useEffect(() => onFirstFailed(first), [first, onFirstFailed])

  const box = useRef<HTMLDivElement>(null)
  const rows = useVirtualizer({
    count: items?.length ?? 0,
    getScrollElement: () => box.current,
    estimateSize: () => ROW_PX,
    overscan: 10,
  })
  const isAtEnd = (rows.getVirtualItems().at(-1)?.index ?? -1) >= (items?.length ?? 0) - 1
  useEffect(() => {
    if (isAtEnd) more?.()
  }, [isAtEnd, more])
  const left = counts.total - counts.done - counts.failed
  const share = (part: number) => ({ width: `${(100 * part) / Math.max(1, counts.total)}%` })
  return (
    <section className="elements" aria-label={`Elements of ${task.name}`}>
      <div className="elements-bar" aria-hidden="true">
        <i className="fill-bad" style={share(counts.failed)} />
        <i className="fill-ok" style={share(counts.done)} />
        {!isOver && <i className="fill-run" style={share(counts.open)} />}
      </div>
      <div className="elements-head">
        <span>
          {number(counts.done)} of {number(counts.total)} done
          {counts.failed > 0 && `, ${number(counts.failed)} failed`}
          {isOver && left > 0 && `, ${number(left)} didn't run`}
          {!isOver && `, at most ${number(counts.places)} at once`}
        </span>
        <a className="text" href={href(outputPath(run.id, task.name, "items"))}>
          Show as table
        </a>
        {task.kind === "workflow" && (
          <a className="text" href={href(subRunsPath(run.id))}>
            Show as runs
          </a>
        )}
        {["python", "shell", "notebook", "workflow"].includes(task.kind) && (
          <a className="text" href={href(comparePath([run.id], task.name))}>
            Compare metrics
          </a>
        )}
        <span role="tablist" aria-label="Elements">
          {(Object.keys(CHOICES) as Choice[])
            .filter((one) => one !== "Running" || !isOver)
            .map((one) => (
              <button
                key={one}
                type="button"
                role="tab"
                className="button plain"
                aria-selected={one === choice}
                onClick={() => setChosen(one)}
              >
                {one}
              </button>
            ))}
        </span>
      </div>
      <ProblemText error={error} />
      {items?.length === 0 && <p className="empty">No items in this state.</p>}
      <div className="elements-rows" ref={box}>
        <div style={{ height: rows.getTotalSize(), position: "relative" }}>
          {rows.getVirtualItems().map(({ index, start }) => {
            const one = items?.[index]
            return (
              one && (
                <button
                  key={one.name}
                  type="button"
                  className="elements-row elements-item"
                  aria-pressed={one.name === selected}
                  style={{ transform: `translateY(${start}px)` }}
                  onClick={() => onSelect(one.name)}
                >
                  <Mark state={one.state} size={14} />
                  <About element={one} />
                  <span className="quiet">{one.name}</span>
                  <span className="number right">
                    {one.started && took(one.started, one.ended, now)}
                  </span>
                </button>
              )
            )
          })}
        </div>
      </div>
    </section>
  )
}

/** The input of an element, followed by its result or by why it has none. */
function About({ element }: { element: Element }) {
  const { input, reason, state } = element
  const parts = reason ? [shortText(input), reason] : [describeItem(element) || word(state)]
  return (
    <span className="elements-about">
      {parts.filter(Boolean).map((text, index) => (
        <span key={index} className={index > 0 ? "cut-text quiet" : "cut-text"} title={text}>
          {text}
        </span>
      ))}
    </span>
  )
}
