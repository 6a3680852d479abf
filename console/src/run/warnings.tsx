import type { Run } from "../api/types"
import { href, runPath } from "../routes/hash"

/** What a run lost, replaced or skipped. */
export function Warnings({ run: { id, warnings } }: { run: Run }) {
  if (warnings.length === 0) return null
  return (
    <section className="run-warnings" aria-label="Warnings">
      <b>{warningCount(warnings.length)}</b>
      <ul>
        {warnings.map(({ task, attempt, text, count }) => (
          <li key={`${task} ${text}`}>
            {task && (
              <>
                <a className="text" href={href(runPath(id, task))}>
                  {task}
                </a>
                {attempt > 1 && `, attempt ${attempt}`}
                {count > 1 && ` and ${count - 1} more`}
                {": "}
              </>
            )}
            {text}
          </li>
        ))}
      </ul>
    </section>
  )
}

export function warningCount(count: number): string {
  return count === 1 ? "1 warning" : `${count} warnings`
}
