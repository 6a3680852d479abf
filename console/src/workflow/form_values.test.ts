import { describe, expect, test } from "vitest"
import type { Param } from "./definition"
import {
  byField,
  controlOf,
  describeType,
  hintOf,
  initialText,
  joinModel,
  readTexts,
  splitModel,
  type Text,
  type Texts,
  toText,
  withDefaults,
} from "./form_values"

const read = (param: Omit<Param, "name">, text: Text) => {
  const { params, errors } = readTexts([{ name: "x", ...param }], { x: text })
  return errors.x ?? params.x
}

describe("a param becomes a field", () => {
  test.each<[Omit<Param, "name">, string, Text, string]>([
    [{ required: true }, "text", "", "required"],
    [{ default: "kind" }, "text", "kind", "kind"],
    [{ default: "" }, "text", "", ""],
    [{ type: "date", default: "{{ tick.date }}" }, "date", "", "the run date"],
    [{ type: "int", default: 5 }, "text", "5", "5"],
    [{ type: "int", nullable: true }, "text", null, "null"],
    [{ type: "bool", default: false }, "choice", "false", "false"],
    [{ choices: ["full", "delta"], default: "delta" }, "choice", "delta", "delta"],
    [{ type: "list", default: ["a"] }, "json", '["a"]', '["a"]'],
    [{ type: "list", default: ["{{ tick.date }}"] }, "json", "", '["‹run date›"]'],
    [{ type: "json", default: "a" }, "json", '"a"', '"a"'],
  ])("%j: %s", (param, control, text, hint) => {
    const named = { name: "x", ...param }
    expect([controlOf(named), initialText(named), hintOf(named, text)]).toEqual([
      control,
      text,
      hint,
    ])
  })
})

describe("a text becomes a value", () => {
  test.each<[Omit<Param, "name">, Text, unknown]>([
    [{}, "7", "7"],
    [{ default: "a" }, "", ""],
    [{ type: "int" }, " 12 ", 12],
    [{ type: "int" }, "1.5", "1.5"],
    [{ type: "float" }, "1e3", 1000],
    [{ type: "float" }, "much", "much"],
    [{ type: "bool", default: false }, "true", true],
    [{ type: "int", choices: [1, 2], default: 1 }, "2", 2],
    [{ type: "date" }, "2026-11-21", "2026-11-21"],
    [{ type: "decimal" }, "12.50", "12.50"],
    [{ type: "list" }, "[1, null]", [1, null]],
    [{ type: "json" }, '"a"', "a"],
    [{ type: "json", any_of: [{ type: "int" }, {}] }, "7", 7],
    [{ type: "json", any_of: [{ type: "int" }, {}] }, "seven", "seven"],
    [{ default: "a", nullable: true }, null, null],
  ])("%j: %j", (param, text, value) => expect(read(param, text)).toEqual(value))

  test("what cannot be sent has an error at its field", () => {
    expect(read({ type: "dict" }, "{a: 1}")).toMatch(/^Invalid JSON/)
  })

  test("long integers keep all digits", () => {
    expect(read({ type: "int" }, "+9007199254740993")).toBe(9007199254740993n)
    expect(read({ type: "list" }, "[9007199254740993]")).toEqual([9007199254740993n])
    expect(toText({ type: "int" }, 9007199254740993n)).toBe("9007199254740993")
  })

  test("what was not changed or was cleared is left to the server", () => {
    const params: Param[] = [
      { name: "a", default: "x" },
      { name: "b", required: true },
      { name: "c", type: "int", default: 5 },
      { name: "d", type: "date", default: "{{ tick.date }}" },
      { name: "e", nullable: true },
    ]
    const texts: Texts = { a: "x", b: "", c: "", d: "", e: null }
    expect(readTexts(params, texts)).toEqual({ params: {}, errors: {} })
  })
})

test.each<[Omit<Param, "name">, string]>([
  [{}, "str"],
  [{ type: "date", nullable: true }, "date or null"],
  [{ type: "dict", items: { type: "int" } }, "dict of int"],
  [{ type: "list", items: [{ type: "int" }, {}] }, "list of int, str"],
  [{ type: "json", any_of: [{ type: "int" }, {}] }, "int or str"],
])("the type of %j is %s", (param, text) => expect(describeType(param)).toBe(text))

test("problems stand at their fields", () => {
  const missing = { field: "params.shop", message: "is missing", allowed: "text" }
  const other = { field: "params", message: "too large" }
  const rest = { allowed: null, file: null, found: null, line: null }
  expect(
    byField([
      { ...rest, ...missing },
      { ...rest, ...other },
    ]),
  ).toMatchObject({ fields: { shop: "is missing (allowed: text)" }, others: [other] })
})

test("a model has a text for each field, and invalid JSON in one is never sent", () => {
  const fields: Param[] = [
    { name: "limit", type: "int", default: 10 },
    { name: "tags", type: "list" },
  ]
  const send = (limit: string, tags: string) =>
    readTexts([{ name: "c", type: "dict", fields }], { c: joinModel(fields, { limit, tags }) })
  expect(splitModel(fields, '{"tags": ["a"]}')).toEqual({ limit: "10", tags: '["a"]' })
  expect(send("5", "").params).toEqual({ c: { limit: 5 } })
  expect(Object.keys(send("5", "[a").errors)).toEqual(["c"])
})

test("what a field shows is sent, unless the server would choose the same", () => {
  const region: Param = { name: "region", default: "us" }
  const scheduled = withDefaults([region], { region: "eu" })
  expect(scheduled.map(initialText)).toEqual(["eu"])
  expect(readTexts(scheduled, { region: "eu" }).params).toEqual({})
  expect(readTexts(scheduled, { region: "us" }).params).toEqual({ region: "us" })
  expect(readTexts([region], { region: "us" }, { region: "eu" }).params).toEqual({ region: "us" })
  const choice = { ...region, choices: ["us", ""] }
  expect(readTexts([choice], { region: "" }).params).toEqual({ region: "" })
})
