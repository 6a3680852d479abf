import { useLocation } from "wouter"
import { useMe } from "../api/me"
import { CLUSTER_PAGES, isOfCluster, isOn, mayOpen } from "./pages"
import "./cluster_pages.css"

/** The links between the pages about the cluster itself, above each of them. */
export function ClusterPages() {
  const [location] = useLocation()
  const me = useMe()
  const pages = CLUSTER_PAGES.filter(([path]) => mayOpen(me?.grants, path))
  if (!isOfCluster(location)) return null
  return (
    <nav className="cluster-pages" aria-label="Cluster">
      {pages.map(([path, title]) => (
        <a key={path} href={`#${path}`} aria-current={isOn(path, location) ? "page" : undefined}>
          {path === "/cluster" ? "Overview" : title}
        </a>
      ))}
    </nav>
  )
}
