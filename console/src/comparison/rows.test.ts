import { expect, test } from "vitest"
import { isFilter, type LoggedRow, matches, paramRank, sourceText } from "../experiments/present"
import { isCut } from "../parts/cut_columns"
import { isClock, isLowerBetter } from "../tracking/scores"
import { type Extremes, withExtreme } from "./extremes"
import { groupLooks, groupRows, inTurns } from "./groups"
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

test("a run that overfits or diverges keeps its best value", () => {
  const rows = Object.entries({ overfit: 0.7, diverged: Number.NaN, newer: 0.4, unread: 0.1 }).map(
    ([id, loss]) => row(id, {}, { loss }),
  )
  const extremes: Extremes = new Map([
    ["overfit", [0.3, 2]],
    ["diverged", [0.5, Number.MAX_VALUE]],
    ["newer", [0.6, 3]],
  ])
  const scores = (name: string, isHigherBetter: boolean) =>
    rows.map((each) => withExtreme(each, extremes, "loss", isHigherBetter).metrics.get(name))
  expect(scores("min(loss)", false)).toEqual([0.3, 0.5, 0.4, undefined])
  expect(scores("max(loss)", true)).toEqual([2, Number.POSITIVE_INFINITY, 3, undefined])
  expect(scores("loss", false)[0]).toBe(0.7)
})

const grouped = groupRows(
  [
    row("search"),
    row("a", { kind: "big tree" }, { auc: 1 }, { parent: "search" }),
    row("b", { kind: "big tree" }, { auc: 5 }),
    row("crashed", { kind: "big tree" }, { auc: 9 }, { state: "FAILED" }),
    row("c", { kind: "" }, { auc: 4 }),
    row("silent", { kind: "" }),
  ],
  "kind",
)

test("groups rank by the mean of their finished runs, and lose no run", () => {
  const groups = grouped.filter(({ isGroup }) => isGroup)
  expect(groups.map(({ name, metrics }) => `${name} ${metrics.get("auc")}`)).toEqual([
    "Not set undefined",
    "big tree 3",
    '"" 4',
  ])
  expect(order(grouped, "metrics", "auc", true)).toBe(
    "group= -c -silent group=big%20tree -crashed -b -a group -search",
  )
})

test("charts draw every group, each in one color", () => {
  const drawn = inTurns(arrange(grouped, undefined, () => true)).slice(0, 4)
  const looks = groupLooks(drawn)
  expect(drawn.map(({ id }) => `${id} ${looks.get(id)}`)).toEqual(["search 0", "a 2", "c 1", "b 2"])
  expect(looks.get("group=")).toBe(1)
})

test.each([
  [90, 130, true],
  [180, 220, true],
  [100, 200, false],
  [200, 240, false],
  [110, 400, false],
])("text from %d to %d px is hidden: %s", (left, right, expected) => {
  expect(isCut({ left, right }, { left: 100, right: 200 })).toBe(expected)
})

test("only counters and timers have their charts folded", () => {
  const clocks = ["epoch", "train/global_step", "eval_runtime", "eval_samples_per_second"]
  expect(
    [...clocks, "loss_epoch", "loss_step", "learning_rate", "system/cpu"].filter(isClock),
  ).toEqual(clocks)
})

test("a trainer's params begin with those that people tune", () => {
  const params = {
    accelerator_config: "{}",
    adam_beta1: "0.9",
    bf16: "False",
    num_train_epochs: "3",
  }
  expect(Object.entries(params).map((each) => paramRank(...each))).toEqual([2, 1, 2, 0])
})

test("a group with a diverged run doesn't rank by its best member", () => {
  const rows = [
    row("wild", {}, { loss: Number.NaN }, { isGroup: true }),
    row("lucky", {}, { loss: 0.1 }, { parent: "wild" }),
    row("calm", {}, { loss: 0.2 }, { isGroup: true }),
  ]
  expect(order(rows, "metrics", "loss")).toBe("calm wild -lucky")
})
