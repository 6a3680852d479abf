import { useVirtualizer } from "@tanstack/react-virtual"
import { memo, useCallback, useEffect, useLayoutEffect, useMemo, useRef, useState } from "react"
import { bytes, number } from "../parts/text"
import { clock } from "../parts/time"
import { useWidth } from "../parts/width"
import type { Fold, FoldedLog } from "./log_frames"
import type { LogLine } from "./log_lines"
import type { MergedLog } from "./log_order"
import { MAX_LINE, type Part, toParts } from "./log_text"

const LINE_PX = 20
/** Width of a character, and of what stands beside the text. Only the first guess of heights uses it. */
const CHARACTER_PX = 7.5
const BESIDE_PX = 74
const TIME_PX = 70
/** More of one line would stop the browser; the download has all of it. */
const LONGEST_LINE = 500_000
/** More than a browser can hold. */
const MAX_LINES = 2 ** 32
/** So near to the end a person is at the end. */
const END_PX = 24

interface PaneProps {
  log: FoldedLog
  isTimed: boolean
  /** Index of the line that says why the attempt has failed, or -1. */
  cause: number
  /** Indexes of the lines of the user's frame that has led to it. */
  own: number[]
  onFold: (key: LogLine) => void
  find: string
  /** Index of the hit to show, or null. */
  hit: number | null
  wraps: boolean
  /** True if lines are left out, so that their numbers are not known. */
  isFiltered: boolean
  follows: boolean
  onFollow: (follows: boolean) => void
  onOlder: () => void
  isReadingOlder: boolean
}

/** The lines of a log. Only those in view are in the page. */
export function LogPane(props: PaneProps) {
  const { log, isTimed, cause, own, find, hit, wraps, isFiltered, follows, onFollow } = props
  const box = useRef<HTMLElement>(null)
  const top = useRef(0)
  const [widthRef, width] = useWidth()
  const columns = Math.max(20, Math.floor((width - BESIDE_PX) / CHARACTER_PX))
  // With another width or wrapping the lines have other heights, so they are other rows.
  const keyOf = useCallback(
    (index: number) => (width * 2 + Number(wraps)) * MAX_LINES + index,
    [width, wraps],
  )
  const rows = useVirtualizer({
    count: width > 0 ? log.lines.length : 0,
    getScrollElement: () => box.current,
    getItemKey: keyOf,
    estimateSize: (index) =>
      wraps ? LINE_PX * Math.ceil(lengthOf(log.lines[index]) / columns || 1) : LINE_PX,
    overscan: 12,
  })
  const height = rows.getTotalSize()

  // biome-ignore lint/correctness/useExhaustiveDependencies: the end moves when the height changes
  useLayoutEffect(() => {
    if (follows && box.current) box.current.scrollTop = box.current.scrollHeight
  }, [follows, height, log])
  const hasRows = width > 0
  useEffect(() => {
    if (hit !== null && hasRows) rows.scrollToIndex(hit, { align: "center" })
  }, [hit, hasRows, rows])
  // The line, and not its index, which changes when a fold opens.
  const shownCause = useRef<LogLine>(undefined)
  const causeLine = log.lines[cause]
  useEffect(() => {
    if (follows || causeLine === shownCause.current) return
    shownCause.current = causeLine
    if (hit !== null) return
    if (own[0] !== undefined) rows.scrollToIndex(own[0], { align: "start" })
    else if (causeLine) rows.scrollToIndex(cause, { align: "center" })
  }, [cause, causeLine, own, follows, hit, rows])
  useStayAtLine(log, (added) => {
    const top = box.current?.scrollTop ?? 0
    const first = rows.getVirtualItemForOffset(top)?.index ?? 0
    rows.scrollToIndex(first + added, { align: "start" })
  })

  /**
   * Follows only while the person looks at the end. Only a person scrolls up from there: the browser
   * moves a few px at a time, and the first ones have to count.
   */
  function onScroll() {
    const element = box.current
    if (!element) return
    const below = element.scrollHeight - element.scrollTop - element.clientHeight
    const isUp = element.scrollTop < top.current
    top.current = element.scrollTop
    if (isUp && below > 1) onFollow(false)
    else if (!isUp && below < END_PX) onFollow(true)
  }
  const longest = useMemo(
    () => (wraps ? 0 : log.lines.reduce((most, line) => Math.max(most, lengthOf(line)), 0)),
    [wraps, log],
  )
  const style = {
    height,
    minWidth: longest ? `calc(${longest}ch + ${BESIDE_PX + TIME_PX}px)` : undefined,
    "--log-digits": `${Math.max(3, String(log.places?.findLast(Number.isInteger) ?? log.lines.length).length)}ch`,
  }
  return (
    <section
      ref={box}
      aria-label="Log"
      className={own.length > 0 && !follows ? "log-pane log-has-own" : "log-pane"}
      // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard scrolls it
      tabIndex={0}
      onScroll={onScroll}
    >
      {log.start > 0 && !isFiltered && (
        <button
          type="button"
          className="button plain log-older"
          disabled={props.isReadingOlder}
          onClick={props.onOlder}
        >
          Show older lines ({bytes(log.start)})
        </button>
      )}
      <div ref={widthRef} className={wraps ? "log-lines log-wraps" : "log-lines"} style={style}>
        {rows.getVirtualItems().map(({ index, key, start }) => {
          const line = log.lines[index]
          const place = log.places?.[index] ?? index + 1
          return (
            line && (
              <div
                key={key as number}
                data-index={index}
                ref={rows.measureElement}
                className="log-place"
                style={{ transform: `translateY(${start}px)` }}
              >
                {typeof place === "object" ? (
                  <FoldLine
                    line={line}
                    fold={place}
                    isError={log.errors.has(line)}
                    onFold={props.onFold}
                  />
                ) : (
                  <Line
                    line={line}
                    number={log.start === 0 && !isFiltered ? place : null}
                    isTimed={isTimed}
                    isError={log.errors.has(line)}
                    isCause={index === cause}
                    isOwn={own.includes(index)}
                    isHit={index === hit}
                    find={find}
                  />
                )}
              </div>
            )
          )
        })}
      </div>
    </section>
  )
}

const lengthOf = (line: LogLine | undefined) => Math.min(line?.text.length ?? 0, MAX_LINE)

/** Calls `onOlder` with the number of lines that were put before the log. */
function useStayAtLine(log: MergedLog, onOlder: (added: number) => void): void {
  const before = useRef(log)
  useLayoutEffect(() => {
    const added = log.lines.length - before.current.lines.length
    if (log.start < before.current.start && added > 0) onOlder(added)
    before.current = log
  })
}

interface FoldProps {
  line: LogLine
  fold: Fold
  isError: boolean
  onFold: (key: LogLine) => void
}

function FoldLine({ line: { text }, fold, isError, onFold }: FoldProps) {
  const start = text.search(/\d/)
  return (
    <div className={isError ? "log-line log-stderr" : "log-line"}>
      <span className="log-number" />
      <code>
        {text.slice(0, start)}
        <button
          type="button"
          className="log-fold"
          aria-expanded={fold.isOpen}
          onClick={() => onFold(fold.key)}
        >
          {text.slice(start)}
        </button>
      </code>
    </div>
  )
}

interface LineProps {
  line: LogLine
  /** Null while the beginning of the log has not been read. */
  number: number | null
  isTimed: boolean
  isError: boolean
  isCause: boolean
  isOwn: boolean
  isHit: boolean
  find: string
}

const Line = memo(function Line(props: LineProps) {
  const { line, number: place, isTimed, isError, isCause, isOwn, isHit, find } = props
  const [limit, setLimit] = useState(MAX_LINE)
  const rest = line.text.length - limit
  const looks = [
    "log-line",
    isError && "log-stderr",
    isCause && "log-cause",
    isOwn && "log-own",
    isHit && "log-hit",
    line.isGap && "log-gap",
  ].filter(Boolean)
  return (
    <div className={looks.join(" ")}>
      <span className="log-number" aria-hidden="true">
        {place}
      </span>
      {isTimed && line.at && (
        <time className="log-time" dateTime={line.at}>
          {clock(line.at)}
        </time>
      )}
      <code>
        {toParts(line, find, limit).map((part, index) => (
          <PartText key={index} part={part} />
        ))}
        {rest > 0 && limit < LONGEST_LINE && (
          <button type="button" className="log-rest" onClick={() => setLimit(LONGEST_LINE)}>
            Show {number(Math.min(rest, LONGEST_LINE - limit))} more characters
          </button>
        )}
        {rest > 0 && limit >= LONGEST_LINE && (
          <span className="log-gap"> {number(rest)} more characters are in the download</span>
        )}
      </code>
    </div>
  )
})

function PartText({ part: { text, look, href, isHit } }: { part: Part }) {
  const shown = isHit ? <mark>{text}</mark> : text
  return href ? (
    <a className={look} href={href} target="_blank" rel="noopener noreferrer">
      {shown}
    </a>
  ) : (
    <span className={look || undefined}>{shown}</span>
  )
}
