import { useState } from "react"
import { useConnection } from "../api/connection"
import { address } from "../api/http"
import { usePages } from "../api/pages"
import { LIVE_MS } from "../api/queries"
import type { Run } from "../api/types"
import { ProblemText } from "../parts/problem_text"
import { useNowWhile } from "../parts/time"
import { useTitle } from "../parts/title"
import { go, useHashSearch } from "../routes/hash"
import { FilterBar } from "../runs/filter_bar"
import { type Filters, readFilters, toQuery, toRoute } from "../runs/filters"
import { LogSearch } from "../runs/log_search"
import { RunList } from "../runs/run_list"
import { RepairProgress } from "../schedules/backfills"
import "./runs.css"

const LIMIT = 100

/** All runs, newest first, or the lines of their logs that contain a text. The address holds the filters. */
export function RunsPage() {
  useTitle("Runs")
  const filters = readFilters(new URLSearchParams(useHashSearch()))
  const [searches, setSearches] = useState(0)
  function onSearch(grep: string) {
    setSearches(searches + 1)
    go(toRoute({ ...filters, grep }), { replace: grep === filters.grep })
  }
  return (
    <main className="page runs-page">
      <FilterBar
        filters={filters}
        onChange={(next) => go(toRoute(next), { replace: true })}
        onSearch={onSearch}
      />
      {filters.backfill && <RepairProgress id={filters.backfill} />}
      {filters.grep ? (
        <LogSearch key={`${searches} ${toRoute(filters)}`} filters={filters} />
      ) : (
        <Runs filters={filters} />
      )}
    </main>
  )
}

function Runs({ filters }: { filters: Filters }) {
  const now = useNowWhile(filters.last !== "")
  // Without a server no list can begin later, and the last one stays.
  const query = toQuery(filters, useConnection().lostSince ?? now)
  const runs = usePages<Run>(address(["runs"], { ...query, limit: LIMIT }), LIVE_MS)
  const route = toRoute(filters)
  return (
    <>
      <ProblemText error={runs.error} />
      {/* With other filters the list begins at its top. */}
      {runs.items && runs.items.length > 0 && (
        <RunList key={route} runs={runs.items} onMore={runs.more} />
      )}
      {runs.items?.length === 0 && (
        <p className="empty">
          {route !== "/runs" ? (
            "No runs match these filters."
          ) : (
            <>
              No runs yet. Open a{" "}
              <a className="text" href="#/workflows">
                workflow
              </a>
              , and click New run.
            </>
          )}
        </p>
      )}
    </>
  )
}
