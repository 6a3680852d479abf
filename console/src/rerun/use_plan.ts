import { useQuery } from "@tanstack/react-query"
import { address, type Problem, send } from "../api/http"
import { writeJson } from "../api/json"

/** Asks what a request would do. The plan stays as it is until the request changes. */
export function usePlan<T>(route: string, body: unknown, enabled = true) {
  return useQuery<T, Problem>({
    // The key isn't an address, so that `refresh` leaves it alone.
    queryKey: [{ route }, writeJson(body)],
    queryFn: ({ signal }) => send<T>(address([route]), { body, signal }),
    enabled,
    gcTime: 0,
    staleTime: Number.POSITIVE_INFINITY,
  })
}
