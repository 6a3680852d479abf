import { expect, test } from "vitest"
import { isLowerBetter } from "./scores"

test("a score can be one that is better when lower", () => {
  const names = ["brier_score", "davies_bouldin_score", "neg_brier_score", "f1_score"]
  expect(names.map(isLowerBetter)).toEqual([true, true, false, false])
})
