import { address, readLines } from "../api/http"
import type { Attempt } from "../api/types"
import { type LogPiece, omitted } from "./log_lines"
import { STREAMS } from "./use_log"

/** Small enough to arrive before the request's timeout over a slow connection. */
const PIECE_BYTES = 2 * 1024 * 1024

/** Saves what is at an address that needs no login. */
export function saveAddress(name: string, url: string): void {
  const link = document.createElement("a")
  link.href = url
  link.download = name
  link.click()
}

/** Gives a file to the person. Only a request can log in, so no link can point to the API. */
export function saveFile(name: string, parts: BlobPart[], type = "text/plain"): void {
  const url = URL.createObjectURL(new Blob(parts, { type }))
  saveAddress(name, url)
  // The browser may begin to read it after the click.
  setTimeout(() => URL.revokeObjectURL(url), 60_000)
}

const mark = (stream: string, text: string) => `\n[${stream}: ${text}]\n`

/** Saves all that an attempt has written, stdout before stderr, and marks what is missing. */
export async function downloadLog(
  run: string,
  { task, attempt }: Attempt,
  onBytes: (sum: number) => void,
): Promise<void> {
  const texts: string[] = []
  let sum = 0
  for (const stream of STREAMS) {
    for (let offset = 0; ; ) {
      const query = { task, attempt, stream, offset, limit: PIECE_BYTES }
      const pieces = await readLines<LogPiece>(address(["runs", run, "logs"], query))
      const next = pieces.at(-1)?.next ?? offset
      const isEnd = next <= offset
      for (const { skipped, text, note } of pieces) {
        if (skipped > 0) texts.push(mark(stream, omitted(skipped)))
        texts.push(text)
        if (isEnd && note) texts.push(mark(stream, note))
      }
      if (isEnd) break
      sum += next - offset
      offset = next
      onBytes(sum)
    }
  }
  saveFile(`${run}-${task}-${attempt}.log`, texts)
}
