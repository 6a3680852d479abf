import { useMemo, useState } from "react"
import type { Grid as GridData, Run } from "../api/types"
import { useWidth } from "../parts/width"
import { href } from "../routes/hash"
import { byDate, withoutGoodTasks } from "./cells"
import { Grid, GridKey } from "./grid"

/** From this number on, failed tasks are hard to find. */
const MANY_TASKS = 20

/** The newest runs of the workflow with their tasks. */
export function RunsTab({ name, grid, runs }: { name: string; grid: GridData; runs: Run[] }) {
  const [box, width] = useWidth()
  const [isShort, setShort] = useState(false)
  const shown = useMemo(
    () => byDate(isShort ? withoutGoodTasks(grid) : grid, runs),
    [isShort, grid, runs],
  )
  if (grid.runs.length === 0) return <p className="empty">This workflow hasn't run yet.</p>
  return (
    <div ref={box}>
      {width > 0 && <Grid grid={shown} width={width} details={runs} />}
      {isShort && shown.tasks.length === 0 && <p className="empty">No tasks have failed.</p>}
      <div className="runs-tab-foot">
        <GridKey />
        {grid.tasks.length >= MANY_TASKS && (
          <label className="runs-tab-short">
            <input
              type="checkbox"
              checked={isShort}
              onChange={(event) => setShort(event.target.checked)}
            />
            Only failed tasks
          </label>
        )}
        <a className="text" href={href(`/runs?workflow=${encodeURIComponent(name)}`)}>
          All runs of {name}
        </a>
      </div>
    </div>
  )
}
