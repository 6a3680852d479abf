import { useState } from "react"
import { address } from "../api/http"
import { CALM_MS, LIVE_MS, useRead } from "../api/queries"
import type { CallList, Run } from "../api/types"
import { ProblemText } from "../parts/problem_text"
import { number } from "../parts/text"
import { took } from "../parts/time"
import { Mark } from "../states/mark"
import { isFinal } from "../states/states"
import "./elements.css"
import "./calls.css"

const PAGE_CALLS = 100

interface CallsProps {
  run: Run
  /** Name of the call whose log is shown. */
  selected: string | undefined
  onSelect: (call: string) => void
  now: number
}

/** The calls of a dynamic run in their order. They take the place of its graph. */
export function Calls({ run, selected, onSelect, now }: CallsProps) {
  // Without a first number, the list follows the latest calls.
  const [first, setFirst] = useState<number>()
  const { data, error } = useRead<CallList>(
    address(["runs", run.id, "calls"], { first, limit: PAGE_CALLS }),
    { every: isFinal(run.state) ? CALM_MS : LIVE_MS, keep: true },
  )
  const total = data?.total ?? 0
  const start = data?.items[0]?.number ?? 0
  return (
    <section className="calls" aria-label="Calls">
      <div className="elements-head">
        <span>{data && `${number(total)} ${total === 1 ? "call" : "calls"}`}</span>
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
            onClick={() =>
              setFirst(first + 2 * PAGE_CALLS < total ? first + PAGE_CALLS : undefined)
            }
          >
            Later
          </button>
        )}
      </div>
      <ProblemText error={error} />
      <div className="calls-rows">
        <div>
          {data?.items.map((call) => (
            <button
              key={call.number}
              type="button"
              className="elements-row"
              disabled={call.due !== null}
              aria-pressed={call.name === selected}
              title={call.reason || call.arguments}
              onClick={() => onSelect(call.name)}
            >
              <Mark state={call.state} size={14} />
              <span className="cut-text">{call.name}</span>
              <span className="cut-text">{call.arguments}</span>
              <span className="cut-text calls-line">{call.line}</span>
              <span className="number right">
                {call.started && took(call.started, call.ended, now)}
              </span>
            </button>
          ))}
        </div>
      </div>
    </section>
  )
}
