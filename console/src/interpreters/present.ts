import type { Interpreter } from "../api/types"
import { size } from "../run/usage"

interface Look {
  /** The state whose mark it has. */
  state: string
  text: string
  isBad?: boolean
}

const LOOKS: Record<Interpreter["state"], Look> = {
  WAITING: { state: "QUEUED", text: "waiting" },
  STARTING: { state: "STARTING", text: "starting" },
  READY: { state: "SUCCEEDED", text: "ready" },
  UNHEALTHY: { state: "FAILED", text: "not responding", isBad: true },
  UNREACHABLE: { state: "UNREACHABLE", text: "worker unreachable", isBad: true },
  STOPPING: { state: "CANCELLING", text: "stopping" },
  ENDED: { state: "CANCELLED", text: "ended" },
}

/** An unknown state is shown as its word: the server can be newer than this page. */
export function interpreterLook({ state }: Interpreter, isBusy?: boolean): Look {
  if (state === "READY" && isBusy !== undefined) {
    return isBusy ? { state: "RUNNING", text: "busy" } : { state: "SUCCEEDED", text: "idle" }
  }
  return LOOKS[state] ?? { state: "QUEUED", text: state.toLowerCase() }
}

/** What a kernel has reserved, such as "16 GB, 2 GPUs". Empty if it has reserved nothing. */
export function describeResources({ memory, gpu }: Pick<Interpreter, "memory" | "gpu">): string {
  const parts = [
    memory > 0 && size(memory, memory).join(" "),
    gpu > 0 && `${gpu} ${gpu > 1 ? "GPUs" : "GPU"}`,
  ]
  return parts.filter(Boolean).join(", ")
}

/** Path of a note below the address of the Workbench. */
export const notePath = (note: string): string =>
  `lab/tree/${note.split("/").map(encodeURIComponent).join("/")}`
