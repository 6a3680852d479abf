import { expect, test } from "vitest"
import { addressAndData } from "./registration"

test.each([
  ["10.0.0.7:80", "10.0.0.7:80", ""],
  ["8080", "8080", ""],
  ["null", "null", ""],
  ['{"host":"a"}', '{"host":"a"}', ""],
  ['{"zone":"b","address":"a:80","weight":2}', "a:80", 'zone: "b", weight: 2'],
  ['{"address":"a:80","note":"cut he', "a:80", '"note":"cut he…'],
])("the registration %s shows its address apart from its data", (value, address, data) => {
  expect(addressAndData(value)).toEqual([address, data])
})
