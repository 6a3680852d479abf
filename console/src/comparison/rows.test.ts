import { expect, test } from "vitest"
import { isFilter, type LoggedRow, matches, sourceText } from "../experiments/present"
import { isLowerBetter } from "../tracking/scores"
import { arrange, bestRow, column, differingParams, metricNames, type Row } from "./rows"
import { byEffect, paramAxis } from "./score_points"

function row(id: string, params = {}, metrics = {}, more: Partial<Row> = {}): Row {
  const [path, state, tags] = ["", "SUCCEEDED", new Map()]
  const values = {
    params: new Map<string, string>(Object.entries(params)),
    metrics: new Map<string, number>(Object.entries(metrics)),
  }
  return { id, name: id, path, state, tags, ...values, ...more }
}

const order = (rows: Row[], kind: "params" | "metrics", name: string, isDescending = false) =>
  arrange(rows, { column: column(kind, name), isDescending }, () => true)
    .map(({ row, depth }) => `${"-".repeat(depth)}${row.id}`)
    .join(" ")

test("params sort as numbers, and NaN comes last in both directions", () => {
  const rows = [
    row("a", { lr: "0.1" }, { loss: Number.NaN }),
    row("b", { lr: "1e-3" }, { loss: 2 }),
    row("c", { lr: "auto" }),
    row("d", { lr: "0.01" }, { loss: 1 }),
  ]
  expect(order(rows, "params", "lr")).toBe("b d a c")
  expect(order(rows, "metrics", "loss")).toBe("d b a c")
  expect(order(rows, "metrics", "loss", true)).toBe("b d a c")
})

const sweep = [
  row("alone", { lr: "3", seed: "1" }, { auc: 0.8 }),
  row("search"),
  row("x", { lr: "1", seed: "1" }, { auc: 0.7 }, { parent: "search" }),
  row("y", { lr: "2", seed: "1", tuned: "yes" }, { auc: 0.9 }, { parent: "search" }),
]

test("nested runs stay with their parent, which takes the place of the first", () => {
  expect(order(sweep, "metrics", "auc", true)).toBe("search -y -x alone")
  const closed = arrange(sweep, undefined, () => false)
  expect(closed.map(({ row, nested }) => [row.id, nested])).toEqual([
    ["alone", 0],
    ["search", 2],
  ])
})

test("no run disappears because its parent is missing or part of a cycle", () => {
  const parents = { orphan: "gone", own: "own", a: "b", b: "a", c: "a" }
  const rows = Object.entries(parents).map(([id, parent]) => row(id, {}, {}, { parent }))
  expect(order(rows, "metrics", "auc")).toBe("orphan own a b c")
})

test("a parent's lack of params is no difference", () => {
  expect(differingParams(sweep)).toEqual(["lr", "tuned"])
})

test("the best run has finished, and is the trial rather than its parent", () => {
  const rows = [
    row("crashed", {}, { auc: 0.99 }, { state: "FAILED" }),
    row("nan", {}, { auc: Number.NaN }),
    row("search", {}, { auc: 0.9 }),
    ...sweep.slice(2),
  ]
  expect(bestRow(rows, "auc", true)?.id).toBe("y")
  expect(bestRow(rows, "auc", false)?.id).toBe("x")
  expect(bestRow(rows.slice(0, 2), "auc", true)).toBeUndefined()
})

test.each([
  ["epoch eval_loss eval_runtime eval_steps_per_second grad_norm loss train_loss", "eval_loss"],
  ["mean_fit_time mean_test_score rank_test_score std_test_score", "mean_test_score"],
  ["system/cpu size val/loss val/accuracy", "val/accuracy"],
  ["epoch coherence", "coherence"],
])("the score among %s is %s", (names, score) => {
  const metrics = Object.fromEntries(names.split(" ").map((name) => [name, 1]))
  expect(metricNames([row("a", {}, metrics)])[0]).toBe(score)
})

test("errors are better when lower, unless they are negated", () => {
  const names = ["val_loss", "RMSE", "neg_log_loss", "auc", "glossary_score"]
  expect(names.filter(isLowerBetter)).toEqual(["val_loss", "RMSE"])
})

test("the param that decides the score is plotted first, not one that is only unique", () => {
  const rows = Array.from({ length: 60 }, (_, n) =>
    row(`${n}`, { out: `dir${n}`, seed: `${n % 4}`, lr: `${n}` }, { loss: (n - 30) ** 2 }),
  )
  expect(byEffect(rows, ["out", "seed", "lr"], "loss")).toEqual(["lr", "seed", "out"])
})

test("learning rates get a logarithmic axis, and texts a place each", () => {
  expect(paramAxis(["1e-4", "0.01", "1"], 4).place("0.01")).toBeCloseTo(0.5)
  expect(paramAxis(["2", "4", "10"], 4).place("4")).toBeCloseTo(0.25)
  expect(paramAxis(["None", "10", "2"], 4).ticks.map(({ label }) => label)).toEqual([
    "2",
    "10",
    "None",
  ])
})

test("a text is a filter only if it has MLflow's syntax", () => {
  const filters = ["metrics.auc>0.9", "status = 'FAILED'", "run_name LIKE 'a%'"]
  expect(
    [...filters, "lr=0.1", "silent-bear", "run.3", "bug in loader", ""].filter(isFilter),
  ).toEqual(filters)
})

test("the order in which metrics were logged doesn't choose the score", () => {
  expect(metricNames([row("a", {}, { recall: 1, accuracy: 1 })])).toEqual(["accuracy", "recall"])
})

test("a param that differs only in runs without the score isn't plotted", () => {
  const rows = [
    row("search", { verbose: "0" }),
    row("x", { verbose: "False", C: "1" }, { auc: 0.7 }),
    row("y", { verbose: "False", C: "10" }, { auc: 0.8 }),
  ]
  expect(byEffect(rows, ["verbose", "C"], "auc")).toEqual(["C"])
})

test("a param finds its runs, written as the page shows it", () => {
  const run = { id: "1", name: "bear", params: { C: "10" } } as unknown as LoggedRow
  const texts = ["", "ea", "c=10", "c=1", "10"]
  expect(texts.filter((text) => matches(run, text))).toEqual(["", "ea", "c=10"])
})

test.each([
  ['{"uri": "s3://data/a.csv"}', "s3://data/a.csv"],
  ['{"tags": {"mlflow.user": "ann", "mlflow.source.name": "train.py"}}', "train.py"],
  ['{"path": "imdb", "split": "test"}', '{"path": "imdb", "split": "test"}'],
  ["null", "null"],
])("the source %s of a dataset is shown as %s", (source, text) => {
  expect(sourceText(source)).toBe(text)
})
