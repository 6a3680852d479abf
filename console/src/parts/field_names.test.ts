import { expect, test } from "vitest"
import { fieldName } from "./field_names"

test("a field is named without its place in the request", () => {
  const paths = ["grants.0.pattern", "query.until", "params.model.depth", "params.days.2"]
  expect(paths.map(fieldName)).toEqual(["pattern", "until", "model.depth", "days.2"])
})
