import { expect, test } from "vitest"
import { brokenJson, withLineBreaksOf } from "./variable_text"

test.each([
  ["a\r\nb\r\n", "a\nc\n", "a\r\nc\r\n"],
  ["a\r\nb\nc\r", "a\nb\nc\n", "a\r\nb\nc\r"],
  ["a\nb", "a\nc", "a\nc"],
  ["", "a\nb", "a\nb"],
])("editing %j keeps its line breaks", (before, typed, stored) => {
  expect(withLineBreaksOf(before, typed)).toBe(stored)
})

test.each([
  ['{"a": 1}', '{"a": 1,}', true],
  ["\n[1]", "[1", true],
  ['{"a": 1}', '{"a": 2}', false],
  ["{{ ds }}", "{{ ts }}", false],
  ["12", "twelve", false],
])("changing %j to %j breaks JSON: %j", (before, typed, isBroken) => {
  expect(brokenJson(before, typed) !== "").toBe(isBroken)
})
