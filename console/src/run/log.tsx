import { useMutation } from "@tanstack/react-query"
import {
  type KeyboardEvent,
  memo,
  useDeferredValue,
  useEffect,
  useMemo,
  useRef,
  useState,
} from "react"
import type { Attempt } from "../api/types"
import { useKeys } from "../frame/keyboard"
import { ProblemText } from "../parts/problem_text"
import { bytes, count, number } from "../parts/text"
import { href, outputPath } from "../routes/hash"
import { DashboardButton } from "./dashboard_button"
import { downloadLog } from "./download"
import { foldLibraries, ownFrame } from "./log_frames"
import type { LogLine } from "./log_lines"
import { merge } from "./log_order"
import { LogPane } from "./log_pane"
import { causeLine, findLines } from "./log_text"
import { FILTERED_BYTES, useFilteredLog } from "./use_filtered_log"
import { forgetOlder, newerBytes, readOlder, STREAMS, type Target, useLog } from "./use_log"
import "./log.css"

/** The API says so when a server had to answer for the worker. */

interface LogProps {
  run: string
  attempt: Attempt
  /** True if the attempt has only said "not yet", which is no failure. */
  isLook?: boolean
  /** True if it fills the window already. */
  isPage?: boolean
  target?: Target | undefined
}

/** What an attempt has written to stdout and stderr. */
export const Log = memo(function Log(props: LogProps) {
  const { run, attempt, isLook = false, isPage = false, target } = props
  const failure = isLook ? "" : attempt.error
  const [isTimed, setTimed] = useState(false)
  const [isFilter, setFilter] = useState(false)
  const [find, setFind] = useState(target?.text ?? "")
  const wanted = useDeferredValue(find)
  const whole = useLog(run, attempt, target)
  const filtered = useFilteredLog(run, attempt, isFilter ? wanted : "")
  const isFiltered = isFilter && wanted !== "" && filtered.data !== undefined
  const log = isFiltered ? filtered.data : whole.data
  const error = whole.error ?? filtered.error
  const isLive = attempt.ended === null
  const [follows, setFollows] = useState(!target)
  const [wraps, setWraps] = useState(!isLive || target !== undefined)
  const [at, setAt] = useState(0)
  const box = useRef<HTMLDivElement>(null)
  const place = { run, task: attempt.task, attempt: attempt.attempt, target }
  const older = useMutation({
    mutationFn: () => Promise.all(STREAMS.map((stream) => readOlder(place, stream))),
  })
  // biome-ignore lint/correctness/useExhaustiveDependencies: each time that the log has grown
  useEffect(() => {
    if (isLive && follows) forgetOlder(place)
  }, [whole.data])
  const [saved, setSaved] = useState(0)
  const download = useMutation({ mutationFn: () => downloadLog(run, attempt, setSaved) })

  const unfolded = useMemo(() => log && merge(log.stdout, log.stderr), [log])
  const [opened, setOpened] = useState(new Set<LogLine>())
  // A search also finds what is in the libraries' frames.
  const folds = failure !== "" && wanted === ""
  const merged = useMemo(
    () => (unfolded && folds ? foldLibraries(unfolded, opened) : unfolded),
    [unfolded, folds, opened],
  )
  function toggleFold(key: LogLine) {
    const next = new Set(opened)
    if (!next.delete(key)) next.add(key)
    setOpened(next)
    setFollows(false)
  }
  const hits = useMemo(
    () => (wanted && merged ? findLines(merged.lines, wanted) : []),
    [wanted, merged],
  )
  // `at` counts from the target.
  const first = useMemo(() => {
    const line = merged?.lines.findIndex(({ isTarget }) => isTarget) ?? -1
    return Math.max(
      0,
      hits.findIndex((index) => index >= line),
    )
  }, [merged, hits])
  const nth = (first + at) % Math.max(1, hits.length)
  const hit = hits[nth]
  const cause = useMemo(() => {
    if (!log || !merged || !failure || isFiltered) return -1
    const line = log.stderr.lines[causeLine(log.stderr.lines, failure)]
    return line ? merged.lines.lastIndexOf(line) : -1
  }, [log, merged, failure, isFiltered])
  const own = useMemo(() => ownFrame(merged?.lines ?? [], cause), [merged, cause])
  // An error can have many lines: the one that says why is of more use than the last one.
  useEffect(() => {
    if (cause >= 0 && !isLive) setFollows(false)
  }, [cause, isLive])
  useKeys({
    l: () => box.current?.querySelector<HTMLElement>(".log-pane")?.focus(),
    f: () => setFollows(!follows),
    w: () => setWraps(!wraps),
  })

  function onFindKey(event: KeyboardEvent) {
    if (event.key === "Escape") setFind("")
    if (event.key !== "Enter" || hits.length === 0) return
    setFollows(false)
    setAt((at + (event.shiftKey ? hits.length - 1 : 1)) % hits.length)
  }
  const lines = unfolded?.lines.length ?? 0
  const newer = isFiltered ? 0 : newerBytes(whole.data, attempt, target)
  const isPart = newer > 0 || (!isFiltered && (merged?.start ?? 0) > 0)
  const isLong = Math.max(attempt.stdout, attempt.stderr) > FILTERED_BYTES
  const note = log?.stderr.note || log?.stdout.note
  return (
    <div className="log" ref={box}>
      <div className="log-bar">
        <input
          type="text"
          value={find}
          placeholder="Search the log"
          aria-label="Search the log"
          onChange={(event) => {
            setFind(event.target.value)
            setAt(0)
            setFollows(event.target.value === "" && isLive)
          }}
          onKeyDown={onFindKey}
        />
        <span className="number" role="status">
          {isFiltered
            ? `${count(lines, "line")}${isLong ? ` in the last ${bytes(FILTERED_BYTES)}` : ""}`
            : find
              ? `${hits.length > 0 ? nth + 1 : 0} of ${number(hits.length)}${isPart ? " in this part" : ""}`
              : `${isPart && newer === 0 ? "last " : ""}${count(lines, "line")}`}
        </span>
        <span className="log-space" />
        {isLive && whole.data && (
          <DashboardButton run={run} task={attempt.task} lines={whole.data.stderr.lines} />
        )}
        {find && (
          <button
            type="button"
            className="button plain"
            aria-pressed={isFilter}
            title="Show only matching lines, including those that aren't loaded yet"
            onClick={() => setFilter(!isFilter)}
          >
            Filter
          </button>
        )}
        <button
          type="button"
          className="button plain"
          aria-pressed={isTimed}
          title="Show when each line was written, to about a second"
          onClick={() => setTimed(!isTimed)}
        >
          Timestamps
        </button>
        {isLive && (
          <button
            type="button"
            className="button plain"
            aria-pressed={follows}
            onClick={() => setFollows(!follows)}
          >
            Follow
          </button>
        )}
        <button
          type="button"
          className="button plain"
          aria-pressed={wraps}
          onClick={() => setWraps(!wraps)}
        >
          Wrap
        </button>
        <button
          type="button"
          className="button plain"
          disabled={download.isPending}
          onClick={() => download.mutate()}
        >
          {download.isPending ? bytes(saved) : "Download"}
        </button>
        {!isPage && (
          <a
            className="button plain"
            title="Open the log on its own page"
            href={href(`${outputPath(run, attempt.task, "log")}?attempt=${attempt.attempt}`)}
          >
            Expand
          </a>
        )}
      </div>
      <ProblemText error={error ?? older.error ?? download.error} />
      {log && failure && cause < 0 && !isFiltered && <p className="log-error">{failure}</p>}
      <div className="log-panes">
        {merged && lines > 0 && (
          <LogPane
            log={merged}
            isTimed={isTimed}
            cause={cause}
            own={own}
            onFold={toggleFold}
            find={wanted}
            hit={hit ?? null}
            wraps={wraps}
            isFiltered={isFiltered}
            follows={follows}
            onFollow={setFollows}
            onOlder={() => {
              setFollows(false)
              older.mutate()
            }}
            isReadingOlder={older.isPending}
          />
        )}
        {newer > 0 && (
          <button
            type="button"
            className="button plain"
            disabled={whole.isFetching}
            onClick={() => {
              setFollows(false)
              void whole.refetch()
            }}
          >
            Show newer lines ({bytes(newer)})
          </button>
        )}
        {log && lines === 0 && !note && (
          <p className="log-empty">
            {isFiltered
              ? "No matching lines. The filter is case-sensitive."
              : isLive
                ? "No output yet."
                : "No output."}
          </p>
        )}
        {note && <p className="log-empty">{note}</p>}
      </div>
    </div>
  )
})
