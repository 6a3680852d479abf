import type { Attempt } from "../api/types"

/** Which steps came before an attempt in its process, and what kept it from sharing one. */
export function ProcessNote({ process }: { process: NonNullable<Attempt["process"]> }) {
  const hidden = process.count - process.earlier.length
  const more = hidden > 0 ? ` and ${hidden} before them` : ""
  const parts = [
    process.count > 0 && `in the process of ${process.earlier.join(", ")}${more}`,
    process.why_new && `had a new process: ${process.why_new}`,
    process.why_ended && `ended its process: ${process.why_ended}`,
  ].filter(Boolean)
  if (parts.length === 0) return null
  return <span style={{ overflowWrap: "anywhere" }}>{parts.join("; ")}</span>
}
