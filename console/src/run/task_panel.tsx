import { type ReactNode, useMemo, useState } from "react"
import type { Run } from "../api/types"
import { useKeys } from "../frame/keyboard"
import { Story } from "./story"
import { findTasks, MANY_TASKS, type TaskRow, tableOrder } from "./task_rows"
import { TaskTable } from "./task_table"
import "./task_panel.css"

interface TaskPanelProps {
  run: Run
  tasks: TaskRow[]
  selected: string | undefined
  onSelect: (task: string) => void
  now: number
}

/** The table of tasks, or the story of the run. */
export function TaskPanel({ run, tasks, selected, onSelect, now }: TaskPanelProps) {
  const [find, setFind] = useState("")
  const shown = useMemo(() => findTasks(tableOrder(tasks), find), [tasks, find])
  function step(by: number) {
    const next = shown[shown.findIndex((task) => task.name === selected) + by]
    if (next) onSelect(next.name)
  }
  useKeys({ j: () => step(1), k: () => step(-1) })
  const filter = tasks.length > MANY_TASKS && (
    <input
      className="field"
      type="text"
      placeholder="Filter by name or state"
      aria-label="Filter tasks by name or state"
      value={find}
      onChange={(event) => setFind(event.target.value)}
    />
  )
  return (
    <Panel title="Tasks" run={run} tools={filter} onSelect={onSelect}>
      <TaskTable run={run} tasks={shown} selected={selected} onSelect={onSelect} now={now} />
    </Panel>
  )
}

interface PanelProps {
  /** The name of the first tab. */
  title: string
  className?: string
  run: Run
  /** They stand beside the tabs while the first one is open, or missing. */
  tools: ReactNode
  onSelect: (task: string) => void
  /** The content of the first tab. Without any, there is only the history. */
  children: ReactNode
}

/** The left side of a run's page: one tab for its kind of run, and one for its history. */
export function Panel({ title, className = "", run, tools, onSelect, children }: PanelProps) {
  const [wantsStory, setStory] = useState(false)
  const isStory = wantsStory || !children
  return (
    <div className={`task-panel ${className}`}>
      <div className="task-panel-bar">
        <div role="tablist" aria-label={`${title} or history`}>
          {children && <Tab title={title} isOpen={!isStory} onOpen={() => setStory(false)} />}
          <Tab title="History" isOpen={isStory} onOpen={() => setStory(true)} />
        </div>
        {(!isStory || !children) && tools}
      </div>
      {isStory ? <Story run={run} onSelect={onSelect} /> : children}
    </div>
  )
}

function Tab(props: { title: string; isOpen: boolean; onOpen: () => void }) {
  return (
    <button
      type="button"
      role="tab"
      className="button plain"
      aria-selected={props.isOpen}
      onClick={props.onOpen}
    >
      {props.title}
    </button>
  )
}
