/** As "event 61 of hook/orders", from the first line of a run's story. An asset's name may have colons. */
export function startingEvent(line: string): string | undefined {
  return /^submitted by (event \d+ of \S+?):?\s/.exec(line)?.[1]
}
