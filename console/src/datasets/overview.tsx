import { useMemo } from "react"
import type { DataNode } from "../api/types"
import { count, number } from "../parts/text"
import { Graph } from "../run/graph"
import { State } from "../states/mark"
import { useSettings } from "../tracking/settings"
import { idOf, STATES, shownState, toRows, urgencyOf, withLineage } from "./flow"
import { List } from "./list"
import { NodePanel } from "./node_panel"

/** The list has the datasets that match, and the graph adds their lineage. */
function applyFilters(nodes: DataNode[], text: string, state: string, focus: string) {
  const wanted = text.trim().toLowerCase()
  const positions = (test: (node: DataNode, at: number) => boolean) =>
    nodes.flatMap((node, at) => (test(node, at) ? at : []))
  const focused = positions((node) => !focus || idOf(node) === focus)
  const within = new Set(withLineage(nodes, focused))
  const matches = positions(
    (node, at) =>
      within.has(at) &&
      (!state || shownState(node) === state) &&
      [node.name, ...node.writers].some((name) => name.toLowerCase().includes(wanted)),
  )
  const drawn = withLineage(nodes, matches).filter((at) => within.has(at))
  const rows = toRows(nodes, drawn)
  return {
    rows,
    leftOut: drawn.length - rows.length,
    /** The graph keeps its layout for as long as this stays the same. */
    shape: rows.map(({ id, note, after, task_group }) => [id, note, after, task_group]).join(";"),
    found: matches.flatMap((at) => nodes[at] ?? []).sort((a, b) => urgencyOf(a) - urgencyOf(b)),
  }
}

/** All datasets as a graph and a list. The address has the filters and the selection. */
export function Overview({ nodes }: { nodes: DataNode[] }) {
  const [settings, change] = useSettings()
  const text = settings.get("q") ?? ""
  const state = settings.get("state") ?? ""
  const focus = settings.get("focus") ?? ""
  const { rows, leftOut, shape, found } = useMemo(
    () => applyFilters(nodes, text, state, focus),
    [nodes, text, state, focus],
  )
  const selected = nodes.find((node) => idOf(node) === (settings.get("node") ?? focus)) ?? found[0]
  const datasets = found.filter(({ kind }) => kind === "dataset")
  return (
    <>
      <div className="buttons dataset-filters">
        <input
          className="field"
          type="text"
          placeholder="Filter by name or workflow"
          aria-label="Filter by name or workflow"
          value={text}
          onChange={(event) => change({ q: event.target.value, node: "" })}
        />
        {STATES.map((each) => {
          const total = nodes.filter((node) => shownState(node) === each).length
          if (total === 0 && each !== state) return null
          return (
            <button
              key={each}
              type="button"
              className="button plain"
              aria-pressed={each === state}
              onClick={() => change({ state: each === state ? "" : each, node: "" })}
            >
              <State state={each.toUpperCase()} text={`${number(total)} ${each}`} />
            </button>
          )
        })}
        {focus && (
          <button
            type="button"
            className="button"
            title="Show all datasets"
            onClick={() => change({ focus: "" })}
          >
            Lineage of {focus} ×
          </button>
        )}
      </div>
      {found.length === 0 && <p className="empty">Nothing matches these filters.</p>}
      {rows.length > 0 && selected && (
        <div className="dataset-flow">
          <Graph
            key={shape}
            of="dataset"
            graph={undefined}
            tasks={rows}
            selected={idOf(selected)}
            onSelect={(node) => change({ node })}
          />
          <NodePanel key={idOf(selected)} node={selected} nodes={nodes} />
        </div>
      )}
      {leftOut > 0 && (
        <p className="quiet">The graph leaves out {count(leftOut, "unconnected dataset")}.</p>
      )}
      {datasets.length > 0 && <List datasets={datasets} />}
    </>
  )
}
