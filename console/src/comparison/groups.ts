/** Groups the rows of a comparison by a param, without React. */

import { type Placed, paramText, type Row } from "./rows"

function collect<K, V>(pairs: [K, V][]): Map<K, V[]> {
  const lists = new Map<K, V[]>()
  for (const [key, value] of pairs) {
    if (!lists.get(key)?.push(value)) lists.set(key, [value])
  }
  return lists
}

/** The mean of each metric. What has crashed or still runs doesn't count. */
function means(rows: Row[]): Map<string, number> {
  const finished = rows.filter(({ state }) => state === "SUCCEEDED")
  const values = collect(finished.flatMap(({ metrics }) => [...metrics]))
  return new Map([...values].map(([name, all]) => [name, all.reduce((a, b) => a + b) / all.length]))
}

/** Returns a row for each value of the param, followed by the rows that are now nested in it. */
export function groupRows(rows: Row[], param: string): Row[] {
  const groups = collect(rows.map((row) => [row.params.get(param), row]))
  return [...groups].flatMap(([value, members]) => {
    // Addresses list IDs with spaces between them.
    const id = value === undefined ? "group" : `group=${encodeURIComponent(value)}`
    const group: Row = {
      ...{ id, path: "", state: "", tags: new Map(), isGroup: true },
      name: value === undefined ? "Not set" : paramText(value, 40) || '""',
      params: new Map(value === undefined ? [] : [[param, value]]),
      metrics: means(members),
    }
    return [group, ...members.map((row) => ({ ...row, parent: id }))]
  })
}

/** Takes the first row of each group, then the second, and so on, so that charts show every group. */
export function inTurns(placed: Placed[]): Row[] {
  const members = placed.map(({ row }) => row).filter(({ isGroup }) => !isGroup)
  return [...collect(members.map((row) => [row.parent, row])).values()]
    .flatMap((group) => group.map((row, turn) => ({ row, turn })))
    .sort((a, b) => a.turn - b.turn)
    .map(({ row }) => row)
}

/** Gives each drawn row and its group the same look. */
export function groupLooks(drawn: Row[]): Map<string, number> {
  const groups = [...new Set(drawn.map(({ parent }) => parent))].sort()
  return new Map(
    drawn.flatMap(({ id, parent }) =>
      [id, parent ?? ""].map((each) => [each, groups.indexOf(parent)] as const),
    ),
  )
}
