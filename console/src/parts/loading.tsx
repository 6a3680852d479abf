import type { ReactNode } from "react"
import { Mark } from "../states/mark"

/** Says that something is on its way. It stays invisible for a moment, so quick pages don't flash. */
export const Loading = ({ children = "Loading…" }: { children?: ReactNode }) => (
  <p className="loading">
    <Mark state="RUNNING" size={14} silent />
    {children}
  </p>
)
