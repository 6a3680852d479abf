/** Merges stdout and stderr in the order in which they were written. */

import type { LogLine, StreamLog } from "./log_lines"

export interface MergedLog {
  lines: LogLine[]
  /** The lines that come from stderr. */
  errors: Set<LogLine>
  /** Number of older bytes that haven't been read. */
  start: number
}

/** The servers' copies have no ranks, only times. Without either, stdout comes first. */
function isEarlier(error: LogLine, output: LogLine): boolean {
  if (error.isGap) return true
  if (error.rank !== undefined && output.rank !== undefined) return error.rank < output.rank
  return error.at !== undefined && output.at !== undefined && error.at < output.at
}

export function merge(stdout: StreamLog, stderr: StreamLog): MergedLog {
  const lines: LogLine[] = []
  let next = 0
  for (const output of stdout.lines) {
    let error = stderr.lines[next]
    while (error && isEarlier(error, output)) {
      lines.push(error)
      next += 1
      error = stderr.lines[next]
    }
    lines.push(output)
  }
  return {
    lines: lines.concat(stderr.lines.slice(next)),
    errors: new Set(stderr.lines),
    start: stdout.start + stderr.start,
  }
}
