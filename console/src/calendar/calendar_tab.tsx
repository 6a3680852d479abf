import { type KeyboardEvent, useMemo, useState } from "react"
import { address } from "../api/http"
import { useMay } from "../api/me"
import { useRead } from "../api/queries"
import type { Calendar, CalendarDay, ScheduleAnswer } from "../api/types"
import { ProblemText } from "../parts/problem_text"
import { count, number } from "../parts/text"
import { href, runPath } from "../routes/hash"
import type { Param } from "../workflow/definition"
import { AcceptDialog } from "./accept_dialog"
import { BackfillForm } from "./backfill_form"
import { describeDay, gapsOf, type Range, select, stateOf, toMonths } from "./days"
import { OutdatedDialog } from "./outdated_dialog"
import "./calendar.css"

const YEARS = 6
const MAX_LISTED = 10
const STEPS: Record<string, number> = { ArrowLeft: -1, ArrowRight: 1, ArrowUp: -7, ArrowDown: 7 }
const KEY = [
  ["succeeded", "succeeded"],
  ["failed", "failed"],
  ["missing", "missing"],
  ["outdated", "outdated"],
  ["running", "running"],
  ["waiting", "waiting"],
  ["planned", "not due"],
] as const

/** Address of the days of a year, or else of the last 12 months. */
export const calendarPath = (schedule: string, year = ""): string =>
  address(["schedules", schedule, "calendar"], year ? { year } : { days: 366 })

interface CalendarTabProps {
  schedule: ScheduleAnswer
  params: Param[]
}

/** Which days of a schedule have succeeded, failed, are missing or outdated, with their backfills. */
export function CalendarTab({ schedule, params }: CalendarTabProps) {
  const [year, setYear] = useState("")
  const { data, error } = useRead<Calendar>(calendarPath(schedule.name, year), { keep: true })
  const months = useMemo(() => toMonths(data?.days ?? []), [data])
  const [range, setRange] = useState<Range | null>(null)
  const [focused, setFocused] = useState("")
  const [form, setForm] = useState<Range | null>(null)
  const [isUpdating, setUpdating] = useState(false)
  const [isAccepting, setAccepting] = useState(false)
  const mayStart = useMay("operator", schedule.workflow)
  if (!data) return error ? <ProblemText error={error} /> : <div aria-busy />

  const days = months.flatMap((month) => month.days).filter(({ date }) => date <= data.today)
  const isChosen = ({ date }: CalendarDay) => range !== null && range[0] <= date && date <= range[1]
  const gaps = days.filter(({ failed, missing }) => failed + missing > 0)
  const outdated = days.filter((day) => day.outdated > 0)
  const troubled = days.filter((day) => day.failed + day.missing + day.outdated > 0)
  const listed = (range ? days.filter(isChosen) : troubled).toReversed()
  // The whole calendar is one tab stop.
  const stop = days.some(({ date }) => date === focused) ? focused : days.at(-1)?.date
  const thisYear = Number(data.today.slice(0, 4))
  function onKeyDown(event: KeyboardEvent) {
    const step = STEPS[event.key]
    const next = step && days[days.findIndex(({ date }) => date === stop) + step]
    if (!next) return
    event.preventDefault()
    event.currentTarget.querySelector<HTMLElement>(`[data-date="${next.date}"]`)?.focus()
  }
  return (
    <div className="calendar-tab">
      <div>
        <ProblemText error={error} />
        <div className="calendar-bar">
          <select
            className="field"
            aria-label="Period"
            value={year}
            onChange={(event) => {
              setYear(event.target.value)
              setRange(null)
            }}
          >
            <option value="">Last 12 months</option>
            {Array.from({ length: YEARS }, (_, back) => (
              <option key={back}>{thisYear - back}</option>
            ))}
          </select>
          {KEY.map(([state, text]) => (
            <span key={state} className="calendar-key">
              <i className={`calendar-day calendar-${state}`} />
              {state !== "planned" && number(days.filter((day) => stateOf(day) === state).length)}{" "}
              {text}
            </span>
          ))}
        </div>
        {/* biome-ignore lint/a11y/noStaticElementInteractions: the days are buttons */}
        <div className="calendar" onKeyDown={onKeyDown}>
          {months.toReversed().map((month) => (
            <section key={month.title} aria-label={month.title}>
              <h3>{month.title}</h3>
              <div className="calendar-month">
                {[..."MTWTFSS"].map((letter, index) => (
                  <span key={index} aria-hidden="true">
                    {letter}
                  </span>
                ))}
                {month.days.map((day, index) => (
                  <button
                    key={day.date}
                    type="button"
                    className={`calendar-day calendar-${stateOf(day)}`}
                    style={index === 0 ? { gridColumn: month.indent + 1 } : undefined}
                    data-date={day.date}
                    title={`${day.date}: ${describeDay(day)}`}
                    aria-label={`${day.date}: ${describeDay(day)}`}
                    aria-pressed={isChosen(day)}
                    disabled={day.date > data.today}
                    tabIndex={day.date === stop ? 0 : -1}
                    onFocus={() => setFocused(day.date)}
                    onClick={() => setRange(select(range, day.date))}
                  >
                    {Number(day.date.slice(8))}
                  </button>
                ))}
              </div>
            </section>
          ))}
        </div>
      </div>
      <aside aria-label="Selected days">
        <h2>
          {range
            ? [...new Set(range)].join(" to ")
            : gaps.length > 0
              ? `${count(gaps.length, "day")} failed or missing`
              : outdated.length > 0
                ? `${count(outdated.length, "day")} outdated`
                : "No failed or missing days"}
        </h2>
        <p className="quiet">
          Click a day to select it, then another one to select a range. Days are in {data.tz}.
        </p>
        <div className="buttons">
          <button
            type="button"
            className="button"
            disabled={!mayStart}
            onClick={() => setForm(range ?? gapsOf(days) ?? [data.today, data.today])}
          >
            Backfill…
          </button>
          {(range ? troubled.some(isChosen) : troubled.length > 0) && (
            <button
              type="button"
              className="button"
              disabled={!mayStart}
              onClick={() => setUpdating(true)}
            >
              Bring up to date…
            </button>
          )}
          {days.some((day) => isChosen(day) && day.succeeded < day.planned) && (
            <button
              type="button"
              className="button"
              disabled={!mayStart}
              onClick={() => setAccepting(true)}
            >
              Done elsewhere…
            </button>
          )}
          {range && (
            <button type="button" className="button plain" onClick={() => setRange(null)}>
              Clear selection
            </button>
          )}
        </div>
        {listed.slice(0, MAX_LISTED).map((day) => (
          <p key={day.date} className="calendar-listed">
            <time>{day.date}</time>
            <span>{describeDay(day)}</span>
            {day.run && (
              <a className="text" href={href(runPath(day.run))}>
                View run
              </a>
            )}
          </p>
        ))}
        {listed.length > MAX_LISTED && (
          <p className="empty">and {count(listed.length - MAX_LISTED, "earlier day")}</p>
        )}
      </aside>
      {isAccepting && range && (
        <AcceptDialog schedule={schedule.name} range={range} onClose={() => setAccepting(false)} />
      )}
      {isUpdating && (
        <OutdatedDialog schedule={schedule} range={range} onClose={() => setUpdating(false)} />
      )}
      {form && (
        <BackfillForm
          schedule={schedule}
          params={params}
          range={form}
          today={data.today}
          onClose={() => setForm(null)}
        />
      )}
    </div>
  )
}
