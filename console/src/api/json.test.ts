import { expect, test } from "vitest"
import { parseJson, parseValue, writeJson } from "./json"

test.each([
  '{"id":1234567890123456789}',
  "[-9007199254740993,18446744073709551615,3]",
  '{"text":"1234567890123456789 and \\" 1234567890123456789","number":9007199254740993}',
  '{"1234567890123456789":0.12345678901234568,"safe":1000000000000000}',
])("%s stays as it is", (text) => expect(writeJson(parseJson(text))).toBe(text))

test("only integers that JavaScript would change are no numbers", () => {
  expect(parseJson("[9007199254740991,9007199254740993]")).toEqual([
    9007199254740991,
    9007199254740993n,
  ])
  expect(parseJson("12345678901234567890.5")).toBeTypeOf("number")
})

test.each(["1.0", '{"max_features":1.0,"depth":1,"tol":[1e3,-0.0,0.5],"id":9007199254740993}'])(
  "the floats in the value %s stay floats",
  (text) => expect(writeJson(parseValue(text))).toBe(text),
)

test("a response keeps the floats of params, and has plain numbers elsewhere", () => {
  const run = '{"params":{"model":{"max_features":1.0}},"cpu":2.0}'
  expect(writeJson(parseJson(run))).toBe(run.replace("2.0", "2"))
  const workflow = '{"params":[{"default":[1.0],"choices":[3.0],"json_schema":{"minimum":2.0}}]}'
  expect(writeJson(parseJson(workflow))).toBe(workflow.replace("2.0", "2"))
})
