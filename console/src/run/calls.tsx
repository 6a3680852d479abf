import { useState } from "react"
import { address } from "../api/http"
import { CALM_MS, LIVE_MS, useRead } from "../api/queries"
import type { CallList, Run } from "../api/types"
import { useKeys } from "../frame/keyboard"
import { ProblemText } from "../parts/problem_text"
import { count } from "../parts/text"
import { duration, ms } from "../parts/time"
import { Mark } from "../states/mark"
import { isFinal, word } from "../states/states"
import { Panel } from "./task_panel"
import type { TaskRow } from "./task_rows"
import { Axis, Bars } from "./task_table"
import "./calls.css"

const PAGE_CALLS = 100

export type Call = CallList["items"][number]

/** Reads one page of the calls of a dynamic run, and nothing without a run. */
export function useCalls(run: Run | undefined) {
  // Without a first number, the list follows the latest calls.
  const [first, setFirst] = useState<number>()
  const { data, error } = useRead<CallList>(
    run ? address(["runs", run.id, "calls"], { first, limit: PAGE_CALLS }) : null,
    { every: run && isFinal(run.state) ? CALM_MS : LIVE_MS, keep: true },
  )
  return { items: data?.items ?? [], total: data?.total, error, first, setFirst }
}

/** As "failed, handled" for a call that the function has survived; otherwise empty. */
export const handledText = (call: Call | undefined): string =>
  call?.handled ? `${word(call.state)}, handled` : ""

interface CallsProps {
  run: Run
  /** The task that runs the workflow's function. */
  driver: TaskRow
  calls: ReturnType<typeof useCalls>
  /** Name of the call or task whose log is shown. */
  selected: string | undefined
  onSelect: (call: string) => void
  now: number
}

type Timed = Pick<TaskRow, "name" | "state" | "started" | "ended" | "bars">

function timed({ name, state, ...call }: Call): Timed {
  const started = call.started ? ms(call.started) : null
  const ended = call.ended ? ms(call.ended) : null
  return { name, state, started, ended, bars: started === null ? [] : [{ state, started, ended }] }
}

/** Timers and clock readings have no log. */
const isClock = ({ name }: Call) => name.endsWith("()")

/** The timeline of a dynamic run: its function, and then its calls in the order they were made. */
export function Calls({ run, driver, calls, selected, onSelect, now }: CallsProps) {
  const { items, total = 0, first, setFirst } = calls
  const names = [driver.name, ...items.filter((call) => !isClock(call)).map(({ name }) => name)]
  function step(by: number) {
    const next = names[names.indexOf(selected ?? "") + by]
    if (next) onSelect(next)
  }
  useKeys({ j: () => step(1), k: () => step(-1) })

  // One page of many calls has the whole width of the chart.
  const start = items[0]?.number ?? 0
  const begin = ms(run.started ?? run.created)
  const end = run.ended ? ms(run.ended) : now
  const bars = items.flatMap((call) => timed(call).bars)
  const isPart = items.length < total && bars.length > 0
  const from = isPart ? Math.max(begin, Math.min(...bars.map((bar) => bar.started))) : begin
  const to = Math.max(from + 1, isPart ? Math.max(...bars.map((bar) => bar.ended ?? end)) : end)

  const row = (each: Timed, call?: Call) => (
    <button
      key={call?.number}
      type="button"
      className="task-row"
      disabled={call && isClock(call)}
      aria-pressed={each.name === selected}
      title={call && [call.line, call.arguments, call.reason].filter(Boolean).join("\n")}
      onClick={() => onSelect(each.name)}
    >
      <span className="task-name">
        <Mark state={each.state} size={14} />
        <span className="cut-text calls-name">{each.name}</span>
        <span className="cut-text quiet">{call ? call.arguments : "the workflow"}</span>
        {call?.handled && <span className="calls-handled">{handledText(call)}</span>}
      </span>
      <span className="number right">
        {each.started !== null && duration((each.ended ?? now) - each.started)}
      </span>
      <Bars of={each} from={from} to={to} />
    </button>
  )
  const tools = (
    <>
      <span className="quiet">{calls.total !== undefined && count(total, "call")}</span>
      {start > 0 && (
        <button
          type="button"
          className="button plain"
          onClick={() => setFirst(Math.max(0, start - PAGE_CALLS))}
        >
          Earlier
        </button>
      )}
      {first !== undefined && (
        <button
          type="button"
          className="button plain"
          onClick={() => setFirst(first + 2 * PAGE_CALLS < total ? first + PAGE_CALLS : undefined)}
        >
          Later
        </button>
      )}
    </>
  )
  return (
    <Panel title="Calls" className="calls" run={run} tools={tools} onSelect={onSelect}>
      <section className="task-table" aria-label="Calls">
        <ProblemText error={calls.error} />
        <div className="task-row task-table-head" aria-hidden="true">
          <span>Call</span>
          <span className="right">Duration</span>
          <Axis start={from - begin} end={to - begin} />
        </div>
        {row(driver)}
        <div className="task-rows">
          <div>{items.map((call) => row(timed(call), call))}</div>
        </div>
      </section>
    </Panel>
  )
}
