/**
 * Places the nodes of a graph in layers, from left to right. An edge over several layers has a place
 * of its own in each of them, so that it crosses no node.
 */

import { shortNames } from "../parts/short_names"
import { number } from "../parts/text"
import { textWidth } from "../parts/text_width"
import { foldTasks, type GraphTask, nameOfGroup, ranksOf } from "./graph_folding"
import { foldGroups } from "./graph_groups"

/** All sizes are in px. */
export const NODE_HEIGHT = 34
const GAP_Y = 12
/** Height of the place of a passing edge. */
const PASSAGE_HEIGHT = 4
/** Between parts of the graph that no edge connects. */
const PART_GAP = 18
const NAME_FONT = 13
const CAPTION_FONT = 10.5
/** A node's border and padding, with either its mark or its round ends. */
const FRAME = 42
/** The text beside a name has a gap before it, and both are this wide for each character. */
const NOTE_CHARACTER = 7.4
/** The length of a duration, as "2 m 41 s". */
const DURATION_LENGTH = 9
const ROOMY = { gap: 46, minWidth: 130 }
const COMPACT = { gap: 30, minWidth: 110 }
/** The length of a name in a graph that has no room for more. */
const MAX_LABEL = 20
/** More nodes are not drawn: nobody could read them. */
const MAX_NODES = 800
const PASSES = 12

/** A node, or the place of an edge that passes its layer. */
interface Place {
  rank: number
  order: number
  height: number
  /** Position of its middle. */
  y: number
  from: Place[]
  to: Place[]
}

export interface GraphNode {
  name: string
  /** The name, shortened if the node is too narrow. */
  label: string
  /** The path of the task group that it stands for, or else empty. */
  folded: string
  /** The path of the unfolded task group that it is in, or else empty. */
  within: string
  /** Indexes of the tasks. */
  tasks: number[]
  rank: number
  x: number
  y: number
  width: number
}

/** Part of the edges that leave a node. */
export interface GraphEdge {
  /** Index of the node. */
  from: number
  path: string
}

export interface GraphLayout {
  nodes: GraphNode[]
  edges: GraphEdge[]
  width: number
  height: number
}

/** Returns the least moved positions that keep their order and distances. */
function separate(layer: Place[], wanted: number[]): void {
  // Without the distances it is a monotone regression: neighbours in the wrong order share a mean.
  const blocks: { sum: number; count: number }[] = []
  const offsets: number[] = []
  let offset = 0
  layer.forEach((place, index) => {
    const before = layer[index - 1]
    if (before) offset += (before.height + place.height) / 2 + GAP_Y
    offsets.push(offset)
    let block = { sum: (wanted[index] ?? 0) - offset, count: 1 }
    for (let last = blocks.at(-1); last && last.sum / last.count > block.sum / block.count; ) {
      blocks.pop()
      block = { sum: last.sum + block.sum, count: last.count + block.count }
      last = blocks.at(-1)
    }
    blocks.push(block)
  })
  let at = 0
  for (const { sum, count } of blocks) {
    for (let index = 0; index < count; index++, at++) {
      const place = layer[at]
      if (place) place.y = sum / count + (offsets[at] ?? 0)
    }
  }
}

const mean = (places: Place[]) => places.reduce((sum, { y }) => sum + y, 0) / places.length

/** Gives each place its position beside its neighbours, to and fro through the layers. */
function arrange(layers: Place[][]): void {
  for (const layer of layers) separate(layer, Array(layer.length).fill(0))
  for (let pass = 0; pass < PASSES; pass++) {
    const isForward = pass % 2 === 1
    for (const layer of isForward ? layers : layers.toReversed()) {
      const wanted = new Map(
        layer.map((place) => {
          const beside = isForward ? place.from : place.to
          return [place, beside.length > 0 ? mean(beside) : place.y]
        }),
      )
      const at = (place: Place) => wanted.get(place) ?? 0
      layer.sort((a, b) => at(a) - at(b) || a.order - b.order)
      separate(layer, layer.map(at))
    }
  }
}

/** Arranges each connected part by itself, and puts them below each other. */
function arrangeParts(places: Place[]): void {
  const left = new Set(places)
  let top = 0
  for (const start of left) {
    const part = new Set([start])
    const layers: Place[][] = []
    for (const place of part) for (const other of [...place.from, ...place.to]) part.add(other)
    const members = [...part].sort((a, b) => a.order - b.order)
    for (const place of members) {
      left.delete(place)
      while (layers.length <= place.rank) layers.push([])
      layers[place.rank]?.push(place)
    }
    arrange(layers)
    const shift = top - Math.min(...members.map(({ y, height }) => y - height / 2))
    for (const place of members) place.y += shift
    top = Math.max(...members.map(({ y, height }) => y + height / 2))
    top += members.length > 1 ? PART_GAP : GAP_Y
  }
}

function connect(from: Place, to: Place): void {
  from.to.push(to)
  to.from.push(from)
}

/** What a node of a definition says beside its name, as `shell` or `Bash`. */
export const kindText = ({ kind, operator }: GraphTask): string =>
  operator ? operator.replace(/(?<=.)Operator$/, "") : kind

/** To save room, a graph first gives up its durations, and then shortens its names. */
export type Density = "roomy" | "compact" | "short"

/** Returns the layout, or null if it is too large to be drawn. `open` has the unfolded groups. */
export function layoutGraph(
  declared: GraphTask[],
  open: ReadonlySet<string> = new Set(),
  density: Density = "roomy",
): GraphLayout | null {
  const tasks = foldGroups(declared, open)
  const groups = foldTasks(tasks)
  if (groups.length === 0 || groups.length > MAX_NODES) return null
  const ranks = ranksOf(tasks)
  const nodeOf: number[] = Array(tasks.length).fill(0)
  groups.forEach((group, node) => {
    for (const task of group) nodeOf[task] = node
  })
  const makePlace = (rank: number, order: number, height: number): Place => {
    const place: Place = { rank, order, height, y: 0, from: [], to: [] }
    const layer = layers[rank]
    if (layer) layer.push(place)
    else layers[rank] = [place]
    return place
  }
  const layers: Place[][] = Array.from({ length: Math.max(...ranks) + 1 }, () => [])
  const places = groups.map((group, node) =>
    makePlace(ranks[group[0] ?? 0] ?? 0, node, NODE_HEIGHT),
  )

  // All edges of a node that pass a layer share one place there.
  const passages = new Map<string, Place>()
  const segments = new Map<string, { from: number; start: Place; end: Place }>()
  const addSegment = (from: number, start: Place, end: Place, key: string) => {
    if (segments.has(key)) return
    segments.set(key, { from, start, end })
    connect(start, end)
  }
  groups.forEach((group, node) => {
    const ups = new Set<number>()
    for (const task of group) for (const up of tasks[task]?.after ?? []) ups.add(nodeOf[up] ?? 0)
    for (const up of ups) {
      const source = places[up]
      const target = places[node]
      if (!source || !target) continue
      let start = source
      for (let rank = source.rank + 1; rank < target.rank; rank++) {
        const key = `${up}/${rank}`
        const passage = passages.get(key) ?? makePlace(rank, up, PASSAGE_HEIGHT)
        passages.set(key, passage)
        addSegment(up, start, passage, key)
        start = passage
      }
      addSegment(up, start, target, `${up}>${node}`)
    }
  })
  for (const passage of passages.values()) {
    const beside = passage.from.flatMap((place) => place.to).filter((place) => place !== passage)
    const orders = beside.flatMap(({ rank, order }) => (rank === passage.rank ? order : []))
    // It passes between the nodes that follow the same one.
    if (orders.length > 0) passage.order = orders.reduce((a, b) => a + b) / orders.length
  }
  arrangeParts(places)

  const names = groups.map((group) => nameOfGroup(group.map((task) => tasks[task]?.name ?? "")))
  const members = groups.map((group) => group.flatMap((task) => tasks[task]?.members ?? []))
  const { gap, minWidth } = density === "roomy" ? ROOMY : COMPACT
  const isFolded = (node: number) => Boolean(tasks[groups[node]?.[0] ?? 0]?.folded)
  const labels = density === "short" ? shortNames(names, MAX_LABEL) : names
  function widthOf(node: number): number {
    const [first = 0, ...others] = members[node] ?? []
    const task = declared[first]
    const name = FRAME + textWidth(labels[node] ?? "", NAME_FONT)
    const beside = (length: number) => name + (length && Math.ceil((length + 1) * NOTE_CHARACTER))
    // As "6 of 1,999", and a group also has an arrow.
    const countLength = 2 * number(others.length + 1).length + 4
    if (isFolded(node)) return beside(countLength + 2)
    if (!task || others.length > 0) return beside(countLength)
    const note = task.note ?? (task.state ? undefined : kindText(task))
    const caption = FRAME + textWidth(task.caption?.slice(0, 2 * MAX_LABEL) ?? "", CAPTION_FONT)
    return Math.max(caption, beside(note?.length ?? (density === "roomy" ? DURATION_LENGTH : 0)))
  }
  // Each layer is as wide as its widest node.
  const widths = layers.map(() => minWidth)
  for (const [node, { rank }] of places.entries()) {
    widths[rank] = Math.max(widths[rank] ?? 0, widthOf(node))
  }
  const lefts = [0]
  for (const width of widths) lefts.push((lefts.at(-1) ?? 0) + width + gap)
  const all = layers.flat()
  const top = Math.min(...all.map((place) => place.y - place.height / 2))
  const bottom = Math.max(...all.map((place) => place.y + place.height / 2))
  const left = (place: Place) => lefts[place.rank] ?? 0
  const width = (place: Place) => widths[place.rank] ?? 0
  const middle = (place: Place) => Math.round(place.y - top)
  return {
    nodes: places.map((place, node) => ({
      name: names[node] ?? "",
      label: labels[node] ?? "",
      folded: tasks[groups[node]?.[0] ?? 0]?.folded ?? "",
      within: tasks[groups[node]?.[0] ?? 0]?.task_group ?? "",
      tasks: members[node] ?? [],
      rank: place.rank,
      width: width(place),
      x: left(place),
      y: middle(place) - NODE_HEIGHT / 2,
    })),
    edges: [...segments.values()].map(({ from, start, end }) => {
      const [x1, y1, x2, y2] = [left(start) + width(start), middle(start), left(end), middle(end)]
      const bend = gap / 1.7
      // A passage is crossed in a straight line.
      const begin = start.height === NODE_HEIGHT ? `M${x1} ${y1}` : `M${left(start)} ${y1}H${x1}`
      return { from, path: `${begin}C${x1 + bend} ${y1} ${x2 - bend} ${y2} ${x2} ${y2}` }
    }),
    width: (lefts.at(-1) ?? 0) - gap,
    height: Math.round(bottom - top),
  }
}

export type Direction = "ArrowLeft" | "ArrowRight" | "ArrowUp" | "ArrowDown"

/** Returns the index of the node that an arrow key reaches, or the same one. */
export function nodeBeside({ nodes }: GraphLayout, from: number, key: Direction): number {
  const node = nodes[from]
  if (!node) return 0
  const isVertical = key === "ArrowUp" || key === "ArrowDown"
  const step = key === "ArrowLeft" || key === "ArrowUp" ? -1 : 1
  const isBeside = (other: GraphNode) =>
    isVertical
      ? other.rank === node.rank && (other.y - node.y) * step > 0
      : other.rank === node.rank + step
  const distance = (other: GraphNode) => Math.abs(other.y - node.y)
  const found = nodes
    .filter(isBeside)
    .reduce<GraphNode | null>((a, b) => (a && distance(a) <= distance(b) ? a : b), null)
  return found ? nodes.indexOf(found) : from
}
