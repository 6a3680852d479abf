import { allows, type Grant, type Role } from "../api/rights"

/** All pages with their routes, as the search finds them. */
export const PAGES = [
  ["/", "Now"],
  ["/runs", "Runs"],
  ["/workflows", "Workflows"],
  ["/schedules", "Schedules"],
  ["/alerts", "Alerts"],
  ["/datasets", "Datasets"],
  ["/notebooks", "Notebooks"],
  ["/services", "Services"],
  ["/experiments", "Experiments"],
  ["/models", "Models"],
  ["/cluster", "Cluster"],
  ["/workers", "Workers"],
  ["/secrets", "Secrets"],
  ["/keys", "Keys"],
  ["/users", "Users"],
  ["/audit", "Audit"],
] as const

/** The pages that a viewer can't read, and the role that each needs. */
const NEEDS: Record<string, Role> = { "/keys": "author", "/users": "admin", "/audit": "admin" }

/** True if a person with these grants can read the page; also while they are unknown. */
export const mayOpen = (grants: Grant[] | undefined, path: string): boolean =>
  !grants || allows(grants, NEEDS[path] ?? "viewer")

/** Pages about the cluster itself. They share one link of the header, and have links to each other. */
const OF_CLUSTER: readonly string[] = ["/cluster", "/workers", "/secrets", ...Object.keys(NEEDS)]

export const MAIN_PAGES = PAGES.filter(
  ([path]) => path === "/cluster" || !OF_CLUSTER.includes(path),
)
export const CLUSTER_PAGES = PAGES.filter(([path]) => OF_CLUSTER.includes(path))

/** True if the location is that page or a part of it. */
export const isOn = (path: string, location: string): boolean =>
  path === "/"
    ? location === "/"
    : location === path || location.replace(/^\/compare\//, "/runs/").startsWith(`${path}/`)

export const isOfCluster = (location: string): boolean =>
  OF_CLUSTER.some((path) => isOn(path, location))
