/**
 * Routes after the `#` of the address, as `#/runs/ID/TASK?attempt=2`: no proxy needs a setting for
 * them, and no name or ID reaches its log.
 */

import { useSyncExternalStore } from "react"
import type { BaseLocationHook } from "wouter"

function subscribe(listener: () => void): () => void {
  window.addEventListener("hashchange", listener)
  return () => window.removeEventListener("hashchange", listener)
}

const route = () => window.location.hash.slice(1) || "/"
const path = () => route().split("?", 1)[0] ?? "/"
const search = () => route().slice(path().length + 1)

/** Goes to `to`. With `replace`, the button "back" does not return to the present route. */
export function go(to: string, options: { replace?: boolean } = {}): void {
  const url = `#${to}`
  if (options.replace) history.replaceState(null, "", url)
  else history.pushState(null, "", url)
  window.dispatchEvent(new HashChangeEvent("hashchange"))
}

export const useHashLocation: BaseLocationHook = () => [useSyncExternalStore(subscribe, path), go]
/** Not `useSearch` of wouter, which decodes the text once too often: `%` and `&` in a key break it. */
export const useHashSearch = (): string => useSyncExternalStore(subscribe, search)

/** Attribute `href` of a link to a route. */
export const href = (to: string) => `#${to}`
export const backfillRunsPath = (id: string) => `/runs?backfill=${encodeURIComponent(id)}`
export const subRunsPath = (run: string) => `/runs?parent=${encodeURIComponent(run)}`
export const experimentPath = (id: string) => `/experiments/${encodeURIComponent(id)}`
export const experimentRunPath = (id: string) => `/experiments/runs/${encodeURIComponent(id)}`
export const modelPath = (name: string) => `/models/${encodeURIComponent(name)}`
export const lineagePath = (model: string, version: number | string) =>
  `${modelPath(model)}?version=${version}`
/** With `trial`, the page shows that trial's private versions. */
export const datasetPath = (name: string, version?: number, trial?: string) =>
  `/datasets/${encodeURIComponent(name)}${version ? `?version=${version}` : ""}${trial ? `${version ? "&" : "?"}run=${trial}` : ""}`
export const runPath = (run: string, task?: string) =>
  `/runs/${encodeURIComponent(run)}${task ? `/${encodeURIComponent(task)}` : ""}`
export const servicePath = (name: string) => `/services/${encodeURIComponent(name)}`
export const workflowPath = (name: string) => `/workflows/${encodeURIComponent(name)}`
export const outputPath = (run: string, task: string, what: "log" | "report" | "items") =>
  `${runPath(run, task)}/${what}`
/** Leads to the rendered HTML, which only notebook tasks with `report: true` have. */
export const renderedReportPath = (workflow: string) => `/reports/${encodeURIComponent(workflow)}`
export const latestReportPath = (workflow: string, task: string) =>
  `${workflowPath(workflow)}/report/${encodeURIComponent(task)}`
