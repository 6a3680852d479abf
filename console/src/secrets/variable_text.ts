/** Keeps an edit from damaging the value of a variable. */

/** A text area turns every line break into `\n`. This restores those of the value before. */
export function withLineBreaksOf(before: string, typed: string): string {
  if (typed === before.replace(/\r\n?/g, "\n")) return before
  const isFromWindows = before.includes("\r\n") && !/(^|[^\r])\n/.test(before)
  return isFromWindows ? typed.replace(/\r?\n/g, "\r\n") : typed
}

function jsonError(text: string): string {
  try {
    JSON.parse(text)
    return ""
  } catch (error) {
    return (error as Error).message
  }
}

/** Says what is wrong if a JSON object or array is no longer valid JSON; otherwise empty. */
export const brokenJson = (before: string, typed: string): string =>
  /^\s*[[{]/.test(before) && !jsonError(before) ? jsonError(typed) : ""
