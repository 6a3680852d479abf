/** What an attempt has used, in the words of `grampus run show`. */

import type { Attempt } from "../api/types"
import { bytes } from "../parts/text"
import { duration } from "../parts/time"

/** As "16 GB" or "1.5 GiB". The units are decimal if `like` is a round decimal size. */
export function size(value: number, like: number): [string, string] {
  const isDecimal = like > 0 && like % 1e5 === 0 && like % 2 ** 20 !== 0
  const base = isDecimal ? 1000 : 1024
  const power = [4, 3].find((each) => value >= base ** each) ?? 2
  const number = (value / base ** power).toFixed(1).replace(/\.0$/, "")
  return [number, `${"MGT"[power - 2]}${isDecimal ? "B" : "iB"}`]
}

/** As "memory 11.2 of 16 GiB · 3.1 of 8 processors · GPU 94 %"; "" if it was not measured. */
export function usageText({
  usage,
  started,
  ended,
  transfers,
}: Pick<Attempt, "usage" | "started" | "ended"> & Partial<Pick<Attempt, "transfers">>): string {
  if (!usage) return ""
  const [used, unit] = size(usage.memory, usage.memory_limit)
  const [limit, limitUnit] = size(usage.memory_limit, usage.memory_limit)
  const first = usage.memory_limit && unit === limitUnit ? used : `${used} ${unit}`
  const parts = [`memory ${first}${usage.memory_limit ? ` of ${limit} ${limitUnit}` : ""}`]
  if (started && ended) {
    const uploading = transfers?.upload_time ?? 0
    const took = Math.max(Date.parse(ended) - Date.parse(started) - uploading, 1)
    const allowed = usage.cpu_limit ? ` of ${usage.cpu_limit / 1000}` : ""
    parts.push(`${(usage.cpu_time / took).toFixed(1)}${allowed} CPUs`)
  }
  if (usage.gpu_busy !== null)
    parts.push(`GPU ${usage.gpu_busy} %`, `GPU memory ${size(usage.gpu_memory, 0).join(" ")}`)
  return parts.join(" · ")
}

/** What was fetched and uploaded for it, and how long each took. */
export function transfersText(moved: NonNullable<Attempt["transfers"]>): string {
  const fetched = `fetched ${bytes(moved.fetched)} in ${duration(moved.fetch_time)}`
  const uploaded = `uploaded ${bytes(moved.uploaded)} in ${duration(moved.upload_time)}`
  return [moved.fetched && fetched, moved.uploaded && uploaded].filter(Boolean).join(" · ")
}
