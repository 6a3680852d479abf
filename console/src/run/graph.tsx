import { type KeyboardEvent, memo, useEffect, useMemo, useRef, useState } from "react"
import type { Graph as GraphData, Run, RunDetails } from "../api/types"
import { count, cutMiddle, number } from "../parts/text"
import { duration } from "../parts/time"
import { href } from "../routes/hash"
import { Mark } from "../states/mark"
import { byTone, TONES, tone, word } from "../states/states"
import { type GraphRow, MAX_DATASETS, withDatasets } from "./graph_datasets"
import { groupsOf, pathsOf } from "./graph_groups"
import {
  type Direction,
  type GraphLayout,
  type GraphNode,
  kindText,
  layoutGraph,
  NODE_HEIGHT,
  nodeBeside,
} from "./graph_layout"
import { chooseTask, type TaskRow } from "./task_rows"
import { rulesText } from "./task_rules"
import { useRoom } from "./use_room"
import "./graph.css"

/** A wide graph is drawn smaller, but not so small that nobody can read it. */
const MIN_SCALES = { task: 0.6, dataset: 0.85 }
const MAX_SCALE = 2
const ZOOM_STEP = 1.3
/** A run's graph gives up its durations rather than shrink further. The timeline has them too. */
const COMPACT_SCALE = 0.9
/** Below this scale, it shortens long names. */
const SHORT_SCALE = 0.75
/** A wider graph gets more of a run's page, and one that is long and flat gets its whole width. */
const WIDE_PX = 840
const LONG_PX = 1_600
const FLAT_PX = 160
/** Width of one character on the edge of a node. */
const CAPTION_PX = 6.2

interface GraphProps {
  /** Without a run, the graph is that of a definition, and its tasks have no states. */
  run?: RunDetails
  /** What the nodes are. */
  of?: "task" | "dataset"
  tasks: GraphRow[]
  /** It has the datasets. */
  graph: GraphData | undefined
  selected: string | undefined
  onSelect: (task: string) => void
  now?: number
}

/** The tasks and what they wait for. A folded group, or many equal tasks, are one node. */
export function Graph(props: GraphProps) {
  const { run, of = "task", tasks: declared, graph, selected, onSelect, now = 0 } = props
  const tasks = useMemo(() => withDatasets(declared, graph, run), [declared, graph, run])
  const [open, setOpen] = useState<ReadonlySet<string>>(new Set())
  // The states change, but the graph of a version does not.
  // biome-ignore lint/correctness/useExhaustiveDependencies: see above
  const roomy = useMemo(
    () => layoutGraph(tasks, open),
    [run?.workflow, run?.version, tasks.length, open],
  )
  const box = useRef<HTMLDivElement>(null)
  const room = useRoom(box, roomy)
  const isCompact = Boolean(roomy && room.width < roomy.width * COMPACT_SCALE)
  // biome-ignore lint/correctness/useExhaustiveDependencies: `roomy` stands for the tasks
  const uncut = useMemo(
    () => (isCompact ? layoutGraph(tasks, open, "compact") : roomy),
    [roomy, isCompact],
  )
  const isShort = of === "task" && Boolean(uncut && room.width < uncut.width * SHORT_SCALE)
  // biome-ignore lint/correctness/useExhaustiveDependencies: `uncut` stands for the tasks
  const layout = useMemo(
    () => (isShort ? layoutGraph(tasks, open, "short") : uncut),
    [uncut, isShort],
  )
  const groups = useMemo(() => groupsOf(tasks), [tasks])
  const unfolded = groups.filter((group) => open.has(group))
  const [focused, setFocused] = useState<number | null>(null)
  const picked = layout?.nodes.findIndex((node) =>
    node.tasks.some(
      (index) => index < declared.length && (tasks[index]?.id ?? tasks[index]?.name) === selected,
    ),
  )
  const [zoom, setZoom] = useState<number | null>(null)
  const byWidth = layout ? Math.min(1, room.width / layout.width) : 1
  const whole = layout ? Math.min(byWidth, room.height / layout.height) : 1
  const scale = zoom ?? (whole >= MIN_SCALES[of] ? whole : Math.max(MIN_SCALES[of], byWidth))
  useEffect(() => {
    const node = picked === undefined ? undefined : layout?.nodes[picked]
    const element = box.current
    if (!node || !element || !layout) return
    element.scrollTo({
      left: (node.x + node.width / 2) * scale - element.clientWidth / 2,
      top: (node.y + NODE_HEIGHT) * scale - element.clientHeight / 2,
    })
  }, [picked, layout, scale])

  const failure = run?.failure ?? null
  const contents = useMemo(
    () => layout?.nodes.map((node) => contentOf(node, tasks, failure)) ?? [],
    [layout, tasks, failure],
  )

  function unfold(paths: string[]) {
    setOpen(new Set(paths))
    setFocused(null)
  }
  const foldButtons = unfolded.length > 0 && (
    <fieldset className="graph-groups" aria-label="Unfolded groups">
      {unfolded.map((group) => (
        <button
          key={group}
          type="button"
          aria-label={`Fold ${group}`}
          onClick={() => unfold(unfolded.filter((each) => !pathsOf(each).includes(group)))}
        >
          ▾ {group}
        </button>
      ))}
    </fieldset>
  )

  if (!layout) {
    return (
      <div className="graph">
        {foldButtons}
        <p className="graph-none">
          This graph is too large to draw.{of === "dataset" && " Filter it to see a part."}
        </p>
      </div>
    )
  }
  function onKeyDown(event: KeyboardEvent, index: number) {
    if (!layout || !event.key.startsWith("Arrow")) return
    event.preventDefault()
    const next = nodeBeside(layout, index, event.key as Direction)
    setFocused(next)
    box.current?.querySelectorAll<HTMLElement>(".graph-node")[next]?.focus()
  }
  const stop = focused ?? (picked === undefined || picked < 0 ? 0 : picked)
  return (
    <div className={`graph ${shapeOf(roomy ?? layout)}`}>
      <div className="graph-zoom">
        {groups.length > 0 && (
          <button
            type="button"
            className="graph-all"
            onClick={() => unfold(unfolded.length > 0 ? [] : groups)}
          >
            {unfolded.length > 0 ? "Fold all" : "Unfold all"}
          </button>
        )}
        <button type="button" aria-label="Zoom out" onClick={() => setZoom(scale / ZOOM_STEP)}>
          −
        </button>
        <button
          type="button"
          aria-label="Zoom in"
          onClick={() => setZoom(Math.min(MAX_SCALE, scale * ZOOM_STEP))}
        >
          +
        </button>
        <button type="button" onClick={() => setZoom(whole)}>
          Fit
        </button>
      </div>
      {foldButtons}
      <div ref={box} className="graph-scroll">
        <div
          className="graph-size"
          style={{ width: layout.width * scale, height: layout.height * scale }}
        >
          <fieldset
            aria-label={of === "task" ? "Task graph" : "Dataset graph"}
            className="graph-nodes"
            style={{ width: layout.width, height: layout.height, transform: `scale(${scale})` }}
          >
            <svg width={layout.width} height={layout.height} aria-hidden="true">
              {layout.edges.map(({ from, path }) => (
                <path
                  key={path}
                  d={path}
                  className={`graph-edge graph-from-${tone(contents[from]?.lead?.state ?? "")}`}
                />
              ))}
            </svg>
            {layout.nodes.map((node, index) => (
              <Node
                key={node.tasks[0]}
                node={node}
                of={of}
                content={contents[index]}
                isPicked={index === picked}
                isStop={index === stop}
                now={isCompact ? null : now}
                onSelect={(task) => {
                  if (node.folded) unfold([...unfolded, node.folded])
                  onSelect(task)
                }}
                onFocus={() => setFocused(index)}
                onKeyDown={(event) => onKeyDown(event, index)}
              />
            ))}
          </fieldset>
        </div>
      </div>
      {(graph?.datasets?.length ?? 0) > MAX_DATASETS && (
        <p className="graph-none">There are too many datasets to draw.</p>
      )}
    </div>
  )
}

function shapeOf({ width, height }: GraphLayout): string {
  if (width > LONG_PX && height <= FLAT_PX) return "graph-long"
  return width > WIDE_PX ? "graph-wide" : ""
}

interface Content {
  tasks: TaskRow[]
  /** Of several tasks the one that matters most, which the node shows and selects. */
  lead: GraphRow | undefined
}

function contentOf(node: GraphNode, all: TaskRow[], failure: Run["failure"]): Content {
  const tasks = node.tasks.flatMap((index) => all[index] ?? [])
  return { tasks, lead: chooseTask(tasks, failure) ?? tasks[0] }
}

interface NodeProps {
  node: GraphNode
  of: string
  content: Content | undefined
  isPicked: boolean
  /** True for the node that the Tab key reaches. */
  isStop: boolean
  /** Null if the node has no room for a duration. */
  now: number | null
  onSelect: (task: string) => void
  onFocus: () => void
  onKeyDown: (event: KeyboardEvent) => void
}

function elementsText({ elements }: TaskRow): string {
  if (!elements) return ""
  const total = number(elements.total)
  return elements.failed > 0 ? `${number(elements.failed)} of ${total} failed` : `× ${total}`
}

function Node(props: NodeProps) {
  const { node, of, content, isPicked, isStop, now, onSelect, onFocus, onKeyDown } = props
  if (!content?.lead) return null
  const { tasks, lead: task } = content
  const { width } = node
  const shared = {
    tabIndex: isStop ? 0 : -1,
    style: { left: node.x, top: node.y, width, height: NODE_HEIGHT },
    onFocus,
    onKeyDown,
  }
  if (task.page) {
    return (
      <a
        className="graph-node graph-dataset"
        href={href(task.page)}
        title={`Dataset ${task.name}`}
        {...shared}
      >
        <span className="graph-name">{node.label}</span>
        <span className="number">{kindText(task)}</span>
      </a>
    )
  }
  const failed = tasks.filter((one) => tone(one.state) === "bad").length
  const several =
    failed > 0 ? `${number(failed)} of ${number(tasks.length)}` : `× ${number(tasks.length)}`
  const rules = node.folded
    ? ""
    : [rulesText(task.rules), elementsText(task)].filter(Boolean).join(", ")
  const room = Math.max(8, Math.floor((width - 24) / CAPTION_PX) - rules.length)
  const caption = [cutMiddle((!node.folded && task.caption) || node.within, room), rules]
    .filter(Boolean)
    .join(": ")
  const isSeveral = tasks.length > 1 || node.folded !== ""
  const what = node.folded ? `a group of ${count(tasks.length, of)}` : task.operator
  const about = [what, task.state ? word(task.state) : !what && task.kind].filter(Boolean)
  const looks = [
    "graph-node",
    task.state && `graph-is-${tone(task.state)}`,
    (isSeveral || task.elements || task.rules?.includes("map")) && "graph-many",
    of === "dataset" && (task.state ? "graph-data" : "graph-end"),
    task.elements?.failed && "graph-has-failures",
  ].filter(Boolean)
  return (
    <button
      type="button"
      className={looks.join(" ")}
      aria-pressed={isPicked}
      aria-expanded={node.folded ? false : undefined}
      title={`${isSeveral ? node.folded || node.name : task.name}: ${about.join(", ")}${rules && `; ${rules}`}`}
      onClick={() => onSelect(task.id ?? task.name)}
      {...shared}
    >
      {caption && <span className="graph-rules">{caption}</span>}
      {task.state && <Mark state={task.state} size={14} />}
      <span className="graph-name">
        {node.folded && <span aria-hidden="true">▸ </span>}
        {node.label}
      </span>
      <span className="number">
        {isSeveral
          ? several
          : (task.note ??
            (!task.state
              ? kindText(task)
              : task.started !== null &&
                now !== null &&
                duration((task.ended ?? now) - task.started)))}
      </span>
      {tasks.length > 1 && task.state && <Shares tasks={tasks} />}
    </button>
  )
}

/** A thin bar with the shares of the states of a folded node. */
const Shares = memo(function Shares({ tasks }: { tasks: TaskRow[] }) {
  const counts: Record<string, number> = {}
  for (const { state } of tasks) counts[state] = (counts[state] ?? 0) + 1
  const found = byTone(counts)
  return (
    <span className="graph-shares" aria-hidden="true">
      {TONES.filter((one) => found.has(one)).map((one) => (
        <i key={one} className={`fill-${one}`} style={{ flexGrow: found.get(one) }} />
      ))}
    </span>
  )
})
