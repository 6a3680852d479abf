import { expect, test } from "vitest"
import type { Input } from "./example"
import { chatReply, initialText, kindOf, outputsOf, toInput } from "./try_request"

const input = (datatype: string, shape: number[], data: unknown[]): Input => ({
  name: "x",
  datatype,
  shape,
  data,
})

test("a field has the first row of the example, and becomes one row", () => {
  const cases: [Input, string, string, number[], unknown[]][] = [
    [input("BYTES", [2], ["007", "b"]), "text", "007", [1], ["007"]],
    [input("FP32", [2, 1], [1.5, 2]), "number", "1.5", [1, 1], [1.5]],
    [input("INT64", [1], [2n ** 60n]), "number", "1152921504606846976", [1], [2n ** 60n]],
    [input("FP64", [1], [null]), "number", "", [1], [null]],
    [input("BOOL", [1], [false]), "boolean", "false", [1], [false]],
    [input("FP32", [2, 2], [1, 2, 3, 4]), "json", "[[1,2]]", [1, 2], [1, 2]],
  ]
  for (const [given, kind, text, shape, data] of cases) {
    expect([kindOf(given), initialText(given)]).toEqual([kind, text])
    expect(toInput(given, text)).toEqual({ ...given, shape, data })
  }
})

test("a number field takes what people type", () => {
  const read = (text: string) => toInput(input("FP32", [1], [0]), text).data[0]
  expect([".5", "+2", "true", "False"].map(read)).toEqual([0.5, 2, 1, 0])
})

test("an error names the field", () => {
  expect(() => toInput(input("FP32", [1], [0]), "1,5")).toThrow("x has to be a number")
})

test("responses are read, whatever they contain", () => {
  const outputs = [input("FP32", [1, 2], [0.25, 0.75]), input("BYTES", [1], ["cat"])]
  expect(outputsOf(JSON.stringify({ outputs })).map(([, value]) => value)).toEqual([
    "[0.25,0.75]",
    "cat",
  ])
  expect(chatReply('{"choices": [{"message": {"content": "Hi"}}]}')).toBe("Hi")
  for (const body of ["<html>", "null", '{"error": "no"}']) {
    expect([outputsOf(body), chatReply(body)]).toEqual([[], null])
  }
})
