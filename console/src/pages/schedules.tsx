import { useMemo, useState } from "react"
import { address } from "../api/http"
import { usePages } from "../api/pages"
import { CALM_MS, useRead } from "../api/queries"
import { toServerTime } from "../api/server_time"
import type { ScheduleAnswer, UpcomingTicks } from "../api/types"
import { useListKeys } from "../parts/list_keys"
import { ProblemText } from "../parts/problem_text"
import { count } from "../parts/text"
import { TrustClock } from "../parts/user_action"
import { useWidth } from "../parts/width"
import { Backfills } from "../schedules/backfills"
import { ScheduleRow } from "../schedules/schedule_row"
import { type Hour, hours, lanes, ticksOfEach } from "../schedules/time_axis"
import "./schedules.css"

/** The largest page of the API. */
const MAX_FILTERED = 1_000
/** A list of up to this many schedules has no filter. */
const FEW = 10
const AXIS_MS = 30_000
/** Of more schedules, only the newest tick is looked at. */
const MAX_HISTORIES = 40
/** Below this width of the axis in px, every sixth hour has a name, else every third. */
const WIDE_PX = 560
/** Room for the label "now", a gap, and half the label of an hour. */
const NOW_PX = 56

/** The next 24 hours of all schedules, and the ticks that started no run. */
export function SchedulesPage() {
  const [text, setText] = useState("")
  const wanted = text.trim().toLowerCase()
  const path = address(["schedules"], { limit: wanted ? MAX_FILTERED : undefined })
  const schedules = usePages<ScheduleAnswer>(path, CALM_MS)
  const items = schedules.items
  const each = ticksOfEach(items?.length ?? 0)
  const ticks = useRead<UpcomingTicks>(items ? address(["schedules:next"], { each }) : null, {
    every: AXIS_MS,
    keep: true,
  })
  const [axis, width] = useWidth()
  const list = useListKeys<HTMLUListElement>()
  const start = toServerTime(ticks.dataUpdatedAt)
  const step = width > WIDE_PX ? 3 : 6
  const named = useMemo(() => hours(start, step), [start, step])
  const placed = useMemo(() => lanes(ticks.data?.items ?? [], each, start), [ticks, each, start])
  const held = items?.find((schedule) => schedule.held)?.held
  return (
    <main className="page" aria-busy={!items && !schedules.error}>
      <header className="schedules-head">
        <h1>Schedules</h1>
        {items && items.length > 0 && <p role="status">{describe(items, !schedules.more)}</p>}
        {(text !== "" || (items && items.length > FEW)) && (
          <input
            className="field"
            type="search"
            aria-label="Filter schedules"
            placeholder="Filter by name"
            value={text}
            onChange={(event) => setText(event.target.value)}
          />
        )}
      </header>
      <ProblemText error={schedules.error ?? ticks.error} />
      {held && <Held reason={held} />}
      {items?.length === 0 && (
        <p className="empty">
          No workflows have a schedule. Add <code>schedule: {'{cron: "0 6 * * *"}'}</code> to a
          workflow file, then run <code>grampus workflow apply FILE</code>
        </p>
      )}
      {items && items.length > 0 && (
        <>
          <div className="schedules-axis" aria-hidden="true">
            <div ref={axis}>{start > 0 && <Hours hours={named} width={width} />}</div>
          </div>
          <ul ref={list} className="schedules-list">
            {items
              .filter(({ name }) => name.toLowerCase().includes(wanted))
              .map((schedule, index) => (
                <ScheduleRow
                  key={schedule.name}
                  schedule={schedule}
                  lane={placed.get(schedule.name)}
                  hours={named}
                  hasHistory={index < MAX_HISTORIES}
                />
              ))}
          </ul>
        </>
      )}
      {schedules.more && (
        <button type="button" className="button plain" onClick={schedules.more}>
          More schedules
        </button>
      )}
      <Backfills />
    </main>
  )
}

/** As "8 schedules, 1 paused". */
function describe(items: ScheduleAnswer[], isAll: boolean): string {
  const paused = items.filter((each) => each.paused || each.workflow_paused).length
  const all = `${count(items.length, "schedule")}${isAll ? "" : " loaded"}`
  return paused > 0 ? `${all}, ${paused} paused` : all
}

function Hours({ hours, width }: { hours: Hour[]; width: number }) {
  return (
    <>
      <span style={{ left: 0 }}>now</span>
      {hours
        // The first hour can be too close to "now".
        .filter(({ place }) => place * width > NOW_PX && place < 0.97)
        .map(({ place, text }) => (
          <span key={place} className="schedules-hour" style={{ left: `${100 * place}%` }}>
            {text}
          </span>
        ))}
    </>
  )
}

/** Why no schedule starts runs, and what to do about it. */
function Held({ reason }: { reason: string }) {
  return (
    <section className="alert schedules-held">
      {/* Without the reason, which says each minute how long they still wait. */}
      <h2 role="alert">Schedules are on hold because the clock may be wrong</h2>
      <p>
        {reason.charAt(0).toUpperCase() + reason.slice(1)}. Check the server's clock first, because
        runs that start at the wrong time can't be undone. If it's wrong, correct it and the
        schedules will resume automatically.
      </p>
      <div className="buttons">
        <TrustClock />
      </div>
    </section>
  )
}
