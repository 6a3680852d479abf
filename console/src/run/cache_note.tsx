import type { Attempt } from "../api/types"
import { href, runPath } from "../routes/hash"

/** Why an attempt was a cache hit or miss. A hit links to the run that has its log. */
export function CacheNote({ attempt }: { attempt: Attempt }) {
  const { cache, cached_from: source } = attempt
  // The same item may have had another place in that run's list.
  const task = attempt.task.split(".")[0]
  return (
    <span style={{ overflowWrap: "anywhere" }}>
      {source ? <a href={href(runPath(source, task))}>{cache}</a> : cache}
    </span>
  )
}
