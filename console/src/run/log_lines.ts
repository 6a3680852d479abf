/**
 * The lines of stdout or stderr, made of pieces that come one after the other and can be divided
 * anywhere. The end of a long log is read first; older pieces are put before it.
 */

import { bytes } from "../parts/text"
import { isSame, PLAIN, type Style, styleAfter } from "./ansi"

/** One piece of the API's answer. Positions are in bytes. */
export interface LogPiece {
  stream: "stdout" | "stderr"
  offset: number
  next: number
  text: string
  /** Number of bytes that are missing before the piece. */
  skipped: number
  /** Why there is no text, or empty. */
  note: string
  /** When it was written, if that was asked for and is known. */
  at?: string | null
  /** Its place among the pieces of both streams, if that is known. */
  rank?: number | null
}

export const omitted = (skipped: number): string =>
  `${bytes(skipped)} omitted because the log was too long`

export interface LogLine {
  /** With its escape sequences. It begins with a carriage return if it was written over. */
  text: string
  /** How its first character looks. */
  style: Style
  /** Position in bytes of the line, where it is known. */
  offset?: number
  /** When its beginning was written, if that was asked for and is known. */
  at?: string
  rank?: number
  /** True if it says that something is missing, and is no output. */
  isGap?: boolean
  /** True if a link has opened the log at this line. */
  isTarget?: boolean
}

export interface StreamLog {
  /** Position in bytes of the first line and of the next piece. */
  start: number
  next: number
  lines: LogLine[]
  /** True if the last line has no line break yet. */
  isOpen: boolean
  /** How the text after the last line looks. */
  after: Style
  /** Why there is no more text now, or empty. */
  note: string
}

export const emptyLog = (offset = 0): StreamLog => ({
  start: offset,
  next: offset,
  lines: [],
  isOpen: false,
  after: PLAIN,
  note: "",
})

/** Keeps what a terminal shows of a line that was written several times, as a progress bar is. */
function lastState(text: string, style: Style): LogLine {
  // At the end it belongs to the line break, or to a state that is not written yet.
  let end = text.length
  while (text[end - 1] === "\r") end--
  const start = end > 0 ? text.lastIndexOf("\r", end - 1) : -1
  if (start <= 0) return { text, style }
  return { text: text.slice(start), style: styleAfter(text.slice(0, start), style) }
}

function addText(
  lines: LogLine[],
  isOpen: boolean,
  after: Style,
  { text, at, rank }: Pick<LogPiece, "text" | "at" | "rank">,
): Style {
  const open = isOpen ? lines.pop() : undefined
  const parts = ((open?.text ?? "") + text).split("\n")
  let style = open?.style ?? after
  parts.forEach((part, index) => {
    const isLast = index === parts.length - 1
    if (isLast && part === "") return
    const line = lastState(part, style)
    if (index === 0 && open?.offset !== undefined) line.offset = open.offset
    const written = index === 0 && open ? open.at : at
    if (written) line.at = written
    const place = index === 0 && open ? open.rank : rank
    if (place != null) line.rank = place
    lines.push(line)
    style = styleAfter(line.text, line.style)
  })
  return style
}

/** Returns the log with pieces that follow it. */
export function append(log: StreamLog, pieces: LogPiece[]): StreamLog {
  if (pieces.length === 0) return log
  const lines = [...log.lines]
  let { start, next, isOpen, after, note } = log
  if (lines.length === 0) start = pieces[0]?.offset ?? start
  for (const piece of pieces) {
    note = piece.note
    if (piece.skipped > 0) {
      lines.push({ text: omitted(piece.skipped), style: PLAIN, isGap: true })
      isOpen = false
    }
    if (piece.text) {
      const first = isOpen ? undefined : lines.length
      after = addText(lines, isOpen, after, piece)
      const begun = first === undefined ? undefined : lines[first]
      if (begun) begun.offset = piece.offset
      isOpen = !piece.text.endsWith("\n")
    }
    next = piece.next
  }
  return { start, next, lines, isOpen, after, note }
}

/** Returns the log that the pieces make, in which the line with the byte `offset` is the target. */
export function withTarget(pieces: LogPiece[], offset: number): StreamLog {
  const before = pieces
    .filter((piece) => piece.offset <= offset)
    .map((piece) => {
      const kept = new TextEncoder().encode(piece.text).subarray(0, offset + 1 - piece.offset)
      return piece.next <= offset ? piece : { ...piece, text: new TextDecoder().decode(kept) }
    })
  const log = append(emptyLog(), pieces)
  const line = log.lines[append(emptyLog(), before).lines.length - 1]
  if (line) line.isTarget = true
  return log
}

/** Returns the log with `older` before it, which ends where `log` starts. */
export function prepend(older: StreamLog, log: StreamLog): StreamLog {
  if (older.lines.length === 0) return { ...log, start: older.start }
  if (log.lines.length === 0) return older
  const lines = [...older.lines]
  const rest = [...log.lines]
  const first = rest[0]
  if (older.isOpen && first && !first.isGap) {
    const open = lines.pop()
    if (open) rest[0] = { ...open, ...lastState(open.text + first.text, open.style) }
  } else if (first) rest[0] = { ...first, style: older.after }
  // Colours of the older part can go on in lines that were read before it.
  let at = 0
  for (; at < rest.length - 1; at++) {
    const [line, following] = [rest[at], rest[at + 1]]
    if (!line || !following) break
    const style = styleAfter(line.text, line.style)
    if (isSame(style, following.style)) break
    rest[at + 1] = { ...following, style }
  }
  const last = rest.at(-1)
  const after = at === rest.length - 1 && last ? styleAfter(last.text, last.style) : log.after
  return { ...log, start: older.start, lines: lines.concat(rest), after }
}

/** Returns the log without its beginning, if it has more than `max` lines. It can be read again. */
export function forget(log: StreamLog, max: number): StreamLog {
  if (log.lines.length <= max) return log
  const half = log.lines.length - Math.floor(max / 2)
  const from = log.lines.findIndex((line, index) => index >= half && line.offset !== undefined)
  const start = log.lines[from]?.offset
  return start === undefined ? log : { ...log, start, lines: log.lines.slice(from) }
}
