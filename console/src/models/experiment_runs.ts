import { useQuery } from "@tanstack/react-query"
import { address, send } from "../api/http"
import type { ModelDetail } from "../api/types"

const SEARCH = ["mlflow", "api", "2.0", "mlflow", "model-versions", "search"]
/** The first request starts MLflow on the server. */
const TIMEOUT_MS = 120_000
const MAX_VERSIONS = 1_000

interface Found {
  model_versions?: { version: string; run_id?: string }[]
}

/** Returns the ID of the MLflow run that each version was registered from, by version. */
export function useExperimentRuns({ name, newest, versions }: ModelDetail): Map<number, string> {
  const query = {
    filter: `name = '${name}'`,
    order_by: "version_number DESC",
    max_results: MAX_VERSIONS,
  }
  const { data } = useQuery({
    queryKey: [["experiment runs", name, newest.version, newest.created]],
    queryFn: ({ signal }) =>
      send<Found>(address(SEARCH, query), { method: "GET", signal, timeoutMs: TIMEOUT_MS }),
    // Other models must not start MLflow.
    enabled: versions.some(({ format }) => format === "mlflow"),
    staleTime: 60_000,
  })
  const found = data?.model_versions ?? []
  return new Map(
    found.flatMap(({ version, run_id }) => (run_id ? [[Number(version), run_id]] : [])),
  )
}
