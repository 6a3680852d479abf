import { type KeyboardEvent, memo, useEffect, useMemo, useRef, useState } from "react"
import type { Run } from "../api/types"
import { number } from "../parts/text"
import { duration } from "../parts/time"
import { useWidth } from "../parts/width"
import { Mark } from "../states/mark"
import { byTone, TONES, tone, word } from "../states/states"
import {
  type Direction,
  type GraphNode,
  layoutGraph,
  NODE_HEIGHT,
  nodeBeside,
} from "./graph_layout"
import { chooseTask, type TaskRow } from "./task_rows"
import { rulesText } from "./task_rules"
import "./graph.css"

/** Space around the graph in its box, on both sides. */
const PADDING_PX = 42
/** A wide graph is drawn smaller, but not so small that nobody can read it. */
const MIN_SCALE = 0.6
const MAX_SCALE = 2
const ZOOM_STEP = 1.3
/** A wider graph needs the whole width of a run's page. */
const WIDE_PX = 840

interface GraphProps {
  /** Without a run, the graph is that of a definition, and its tasks have no states. */
  run?: Run
  tasks: TaskRow[]
  selected: string | undefined
  onSelect: (task: string) => void
  now?: number
}

/** The tasks and what they wait for. Many equal tasks are one node. */
export function Graph({ run, tasks, selected, onSelect, now = 0 }: GraphProps) {
  // The states change, but the graph of a version does not.
  // biome-ignore lint/correctness/useExhaustiveDependencies: see above
  const layout = useMemo(() => layoutGraph(tasks), [run?.workflow, run?.version, tasks.length])
  const [outside, width] = useWidth()
  const [focused, setFocused] = useState<number | null>(null)
  const box = useRef<HTMLDivElement>(null)
  const picked = layout?.nodes.findIndex((node) =>
    node.tasks.some((index) => tasks[index]?.name === selected),
  )
  const [zoom, setZoom] = useState<number | null>(null)
  const fitted = layout ? Math.min(1, (width - PADDING_PX) / layout.width) : 1
  const scale = zoom ?? Math.max(MIN_SCALE, fitted)
  function fit() {
    if (!layout || !box.current) return
    const room = Number.parseFloat(getComputedStyle(box.current).maxHeight) - PADDING_PX
    setZoom(Math.min(fitted, room / layout.height))
  }
  useEffect(() => {
    const node = picked === undefined ? undefined : layout?.nodes[picked]
    const element = box.current
    if (!node || !element || !layout) return
    element.scrollTo({
      left: (node.x + layout.nodeWidth / 2) * scale - element.clientWidth / 2,
      top: (node.y + NODE_HEIGHT) * scale - element.clientHeight / 2,
    })
  }, [picked, layout, scale])

  const failure = run?.failure ?? null
  const contents = useMemo(
    () => layout?.nodes.map((node) => contentOf(node, tasks, failure)) ?? [],
    [layout, tasks, failure],
  )

  if (!layout) {
    return <p className="graph graph-none">This graph is too large to draw.</p>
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
    <div ref={outside} className={layout.width > WIDE_PX ? "graph graph-wide" : "graph"}>
      <div className="graph-zoom">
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
        <button type="button" onClick={fit}>
          Fit
        </button>
      </div>
      <div ref={box} className="graph-scroll">
        <div
          className="graph-size"
          style={{ width: layout.width * scale, height: layout.height * scale }}
        >
          <fieldset
            aria-label="Task graph"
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
                width={layout.nodeWidth}
                content={contents[index]}
                isPicked={index === picked}
                isStop={index === stop}
                now={now}
                onSelect={onSelect}
                onFocus={() => setFocused(index)}
                onKeyDown={(event) => onKeyDown(event, index)}
              />
            ))}
          </fieldset>
        </div>
      </div>
    </div>
  )
}

interface Content {
  tasks: TaskRow[]
  /** Of several tasks the one that matters most, which the node shows and selects. */
  lead: TaskRow | undefined
}

function contentOf(node: GraphNode, all: TaskRow[], failure: Run["failure"]): Content {
  const tasks = node.tasks.flatMap((index) => all[index] ?? [])
  return { tasks, lead: chooseTask(tasks, failure) }
}

interface NodeProps {
  node: GraphNode
  width: number
  content: Content | undefined
  isPicked: boolean
  /** True for the node that the Tab key reaches. */
  isStop: boolean
  now: number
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
  const { node, width, content, isPicked, isStop, now, onSelect, onFocus, onKeyDown } = props
  if (!content?.lead) return null
  const { tasks, lead: task } = content
  const failed = tasks.filter((one) => tone(one.state) === "bad").length
  const several =
    failed > 0 ? `${number(failed)} of ${number(tasks.length)}` : `× ${number(tasks.length)}`
  const rules = [rulesText(task.rules), elementsText(task)].filter(Boolean).join(", ")
  const looks = [
    "graph-node",
    task.state && `graph-is-${tone(task.state)}`,
    (tasks.length > 1 || task.elements || task.rules?.includes("map")) && "graph-many",
    task.elements?.failed && "graph-has-failures",
  ].filter(Boolean)
  return (
    <button
      type="button"
      className={looks.join(" ")}
      aria-pressed={isPicked}
      tabIndex={isStop ? 0 : -1}
      title={`${node.name}: ${task.state ? word(task.state) : task.kind}${rules && `; ${rules}`}`}
      style={{ left: node.x, top: node.y, width, height: NODE_HEIGHT }}
      onClick={() => onSelect(task.name)}
      onFocus={onFocus}
      onKeyDown={onKeyDown}
    >
      {rules && <span className="graph-rules">{rules}</span>}
      {task.state && <Mark state={task.state} size={14} />}
      <span className="graph-name">{node.name}</span>
      <span className="number">
        {tasks.length > 1
          ? several
          : !task.state
            ? task.kind
            : task.started !== null && duration((task.ended ?? now) - task.started)}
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
