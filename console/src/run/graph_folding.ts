/** Folds the tasks of a graph that play the same part in it, so that 2,000 tasks are a few nodes. */

import type { GraphRow } from "./graph_datasets"

export type GraphTask = Pick<GraphRow, "name" | "index" | "kind" | "after" | "rules"> &
  Partial<Pick<GraphRow, "task_group" | "operator" | "state" | "note" | "caption">>

/** So many equal siblings become one node. */
const FOLD_FROM = 9
/** If more nodes are left, tasks fold whose neighbours are only alike. */
const MANY_NODES = 120
/** How often neighbours of neighbours are compared. */
const ROUNDS = 6

/** Returns the indexes of the downstream tasks of each task. */
function downstream(tasks: GraphTask[]): number[][] {
  const next: number[][] = tasks.map(() => [])
  for (const task of tasks) for (const up of task.after) next[up]?.push(task.index)
  return next
}

/** Returns for each task the length of the longest way to it. */
export function ranksOf(tasks: GraphTask[]): number[] {
  const next = downstream(tasks)
  const ranks = tasks.map(() => 0)
  const left = tasks.map((task) => task.after.length)
  const ready = tasks.flatMap((task) => (task.after.length === 0 ? [task.index] : []))
  for (const index of ready) {
    for (const after of next[index] ?? []) {
      ranks[after] = Math.max(ranks[after] ?? 0, (ranks[index] ?? 0) + 1)
      left[after] = (left[after] ?? 0) - 1
      if (left[after] === 0) ready.push(after)
    }
  }
  return ranks
}

/** Divides the tasks by a key. Small groups are divided again, into single tasks. */
function group(tasks: GraphTask[], keys: (string | number)[]): number[][] {
  const groups = new Map<string | number, number[]>()
  for (const { index } of tasks) {
    const key = keys[index] ?? ""
    const found = groups.get(key)
    if (found) found.push(index)
    else groups.set(key, [index])
  }
  return [...groups.values()].flatMap((members) =>
    members.length >= FOLD_FROM ? [members] : members.map((index) => [index]),
  )
}

const list = (values: Iterable<number>) => [...new Set(values)].sort((a, b) => a - b).join()

/** Returns a number for each task, equal for tasks of a layer whose surroundings look alike. */
function alike(tasks: GraphTask[], ranks: number[], next: number[][]): number[] {
  let classes = tasks.map(() => 0)
  for (let round = 0; round < ROUNDS; round++) {
    const numbers = new Map<string, number>()
    const classOf = (index: number) => classes[index] ?? 0
    classes = tasks.map(({ index, kind, after, rules }) => {
      const around = `${list(after.map(classOf))}|${list((next[index] ?? []).map(classOf))}`
      const key = `${kind}|${rules}|${ranks[index]}|${around}`
      if (!numbers.has(key)) numbers.set(key, numbers.size)
      return numbers.get(key) ?? 0
    })
  }
  return classes
}

/** Returns the nodes of the graph as lists of the indexes of their tasks. */
export function foldTasks(tasks: GraphTask[]): number[][] {
  const next = downstream(tasks)
  const neighbours = tasks.map(
    ({ index, kind, after, rules }) => `${kind}|${rules}|${list(after)}|${list(next[index] ?? [])}`,
  )
  const siblings = group(tasks, neighbours)
  if (siblings.length <= MANY_NODES) return siblings
  return group(tasks, alike(tasks, ranksOf(tasks), next))
}

/** Returns a name without the number at its end, as `shard` for `shard_0001`. */
const stemOf = (name: string) => name.replace(/[_\d]+$/, "") || name

/** Returns the name of a node: of several tasks what most of their names have in common. */
export function nameOfGroup(names: string[]): string {
  const [first = "", ...others] = names
  if (others.length === 0) return first
  const counts = new Map<string, number>()
  for (const name of names) counts.set(stemOf(name), (counts.get(stemOf(name)) ?? 0) + 1)
  for (const [stem, count] of counts) if (count > names.length / 2) return stem
  let length = first.length
  for (const name of others) while (!name.startsWith(first.slice(0, length))) length--
  return stemOf(first.slice(0, length)) || `${first} …`
}
