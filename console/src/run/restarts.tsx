import type { Task } from "../api/types"
import { href, runPath } from "../routes/hash"

/** The tasks that were started again, and so may have done their work twice. */
export function Restarts({ run, tasks }: { run: string; tasks: Task[] }) {
  if (tasks.length === 0) return null
  return (
    <section className="run-warnings" aria-label="Started again">
      <ul>
        {tasks.map(({ name, restarted }) => (
          <li key={name}>
            <a className="text" href={href(runPath(run, name))}>
              {name}
            </a>
            {`: ${restarted}`}
          </li>
        ))}
      </ul>
    </section>
  )
}
