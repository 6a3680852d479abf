import { type Problem, send } from "../api/http"

/** Stores a value, unless someone else has done so since the revision that the form began with. */
export async function putUnlessChanged(name: string, path: string, body: { if_revision: number }) {
  try {
    await send(path, { method: "PUT", body })
  } catch (error) {
    if ((error as Problem).kind !== "precondition-failed") throw error
    throw new Error(
      body.if_revision
        ? `${name} has changed since you opened it. Copy your text, cancel, and edit it again.`
        : `${name} exists already. Choose another name, or cancel and change it in the list.`,
    )
  }
}
