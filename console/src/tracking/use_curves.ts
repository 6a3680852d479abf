import { useQueries } from "@tanstack/react-query"
import { connection } from "../api/connection"
import { address, readLines } from "../api/http"
import { queries } from "../api/queries"
import type { LogPiece } from "../run/log_lines"
import { type Curves, joinAttempts, StreamReader } from "./curves"

const EVERY_MS = 2_000
const PIECE_BYTES = 1024 * 1024
/** Workers and servers keep the logs of about so many attempts of a task that polls. */
const MAX_ATTEMPTS = 50

export interface CurveSource {
  run: string
  task: string
  /** The number of its latest attempt, and whether that may still log. */
  attempts: number
  isLive: boolean
}

type Piece = LogPiece & { missing?: string }

interface Stream {
  reader: StreamReader
  next: number
  isComplete: boolean
}

export interface TaskCurves {
  curves: Curves
  /** Why some of it can't be read now, or "". */
  note: string
  streams: Map<number, Stream>
  /** The number of bytes from which `curves` was made. */
  bytes: number
}

const keyOf = ({ run, task }: CurveSource) => ["curves", run, task]

/** Reads what is new in a stream. Returns why that is not possible, or "". */
async function readOn(source: CurveSource, attempt: number, stream: Stream, signal: AbortSignal) {
  for (;;) {
    const offset = stream.next
    const query = { task: source.task, attempt, stream: "metrics", offset, limit: PIECE_BYTES }
    const pieces = await readLines<Piece>(address(["runs", source.run, "logs"], query), signal)
    if (stream.next !== offset) continue // Another read was faster.
    for (const piece of pieces) stream.reader.add(piece.text, piece.skipped > 0)
    stream.next = pieces.at(-1)?.next ?? offset
    if (stream.next - offset > PIECE_BYTES / 2) continue
    const note = pieces.find(({ missing }) => missing === "unreachable")?.note ?? ""
    stream.isComplete = !note && (attempt < source.attempts || !source.isLive)
    if (stream.isComplete) stream.reader.add("\n")
    return note
  }
}

async function readCurves(source: CurveSource, signal: AbortSignal): Promise<TaskCurves> {
  const before = queries.getQueryData<TaskCurves>(keyOf(source))
  const streams = before?.streams ?? new Map<number, Stream>()
  let note = ""
  for (let n = Math.max(1, source.attempts - MAX_ATTEMPTS + 1); n <= source.attempts; n++) {
    const stream = streams.get(n) ?? { reader: new StreamReader(n), next: 0, isComplete: false }
    streams.set(n, stream)
    if (!stream.isComplete) note = (await readOn(source, n, stream, signal)) || note
  }
  const all = [...streams.values()]
  const bytes = all.reduce((sum, { next, isComplete }) => sum + next + Number(isComplete), 0)
  const isSame = before?.bytes === bytes
  const curves = isSame ? before.curves : joinAttempts(all.map(({ reader }) => reader))
  return isSame && before.note === note ? before : { curves, note, streams, bytes }
}

/** The curves of tasks, which grow while they run. Each byte is read once. */
export function useCurves(sources: CurveSource[]): (TaskCurves | undefined)[] {
  return useQueries({
    queries: sources.map((source) => ({
      queryKey: keyOf(source),
      queryFn: ({ signal }: { signal: AbortSignal }) => readCurves(source, signal),
      structuralSharing: false,
      refetchInterval: ({ state }: { state: { data: TaskCurves | undefined } }) => {
        const isRead = state.data?.streams.get(source.attempts)?.isComplete && !state.data.note
        return isRead || source.attempts === 0 ? false : connection.pause(EVERY_MS)
      },
    })),
  }).map(({ data }) => data)
}
