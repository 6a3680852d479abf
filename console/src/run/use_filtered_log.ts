import { keepPreviousData, type UseQueryResult, useQuery } from "@tanstack/react-query"
import { connection } from "../api/connection"
import type { Problem } from "../api/http"
import type { Attempt } from "../api/types"
import { append, emptyLog, type StreamLog } from "./log_lines"
import { readPieces, type StreamName } from "./use_log"

/** The server looks through so many bytes at the end of each stream. */
export const FILTERED_BYTES = 16 * 1024 * 1024
const EVERY_MS = 3_000

/** Reads only the lines of a log that contain `text`; nothing while it is empty. */
export function useFilteredLog(
  run: string,
  { task, attempt, ended }: Attempt,
  text: string,
): UseQueryResult<Record<StreamName, StreamLog>, Problem> {
  const place = { run, task, attempt }
  return useQuery<Record<StreamName, StreamLog>, Problem>({
    queryKey: ["filtered log", run, task, attempt, text],
    queryFn: async ({ signal }) => {
      const pieces = await readPieces(place, { tail: FILTERED_BYTES, grep: text }, signal)
      const of = (stream: StreamName) => {
        const found = pieces.filter((piece) => piece.stream === stream)
        return append(emptyLog(), found)
      }
      return { stdout: of("stdout"), stderr: of("stderr") }
    },
    enabled: text !== "",
    placeholderData: keepPreviousData,
    structuralSharing: false,
    // The answer can be large.
    gcTime: 10_000,
    refetchInterval: ended ? false : () => connection.pause(EVERY_MS),
  })
}
