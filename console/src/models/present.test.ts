import { expect, test } from "vitest"
import type { ModelVersion } from "../api/types"
import { describeMetrics, describeTensors, metricNames } from "./present"

test.each([
  [{ auc: 0.912345, rows: 12340 }, "auc 0.9123, rows 12,340"],
  [{ loss: 0.00000123 }, "loss 1.230e-6"],
  [{ gain: 0 }, "gain 0"],
  [{}, ""],
])("metrics %j are %s", (metrics, text) => expect(describeMetrics(metrics)).toBe(text))

test("the columns of a table of versions are the metrics that most of them have", () => {
  const versions = [{ metrics: { rare: 1 } }, { metrics: { auc: 1 } }, { metrics: { auc: 2 } }]
  expect(metricNames(versions as unknown as ModelVersion[])).toEqual(["auc", "rare"])
})

test("scores that differ come before equal ones and before timings", () => {
  const versions = [1, 2].map((n) => ({ metrics: { eval_runtime: n, rows: 5, eval_f1: n } }))
  const names = metricNames(versions as unknown as ModelVersion[])
  expect(names).toEqual(["eval_f1", "rows", "eval_runtime"])
})

test("a signature has names, types and sizes", () => {
  const inputs = [
    { name: "X", datatype: "FP32", shape: [-1, 3] },
    { name: "text", datatype: "BYTES", shape: [-1, -1] },
  ]
  const manifest = { signature: { inputs } }
  expect(describeTensors(manifest, "inputs")).toEqual(["X FP32 [n, 3]", "text BYTES [n, any]"])
  expect(describeTensors(manifest, "outputs")).toEqual([])
  expect(describeTensors({}, "inputs")).toEqual([])
})
