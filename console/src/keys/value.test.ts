import { expect, test } from "vitest"
import { withLineBreaksOf } from "./value"

test.each([
  ["a\r\nb\r\n", "a\nB\nc\n", "a\r\nB\r\nc\r\n"],
  ["a\nb\r\nc\rd", "a\nb\nc\nD", "a\nb\r\nc\rD"],
  ["a\nb\r\nc", "new\na\nb\nc", "new\na\nb\r\nc"],
  ["a", "a\nb", "a\nb"],
  ["a\r\nb", "", ""],
])("an edit of %j keeps its line breaks", (original, edited, saved) => {
  expect(withLineBreaksOf(original, edited)).toBe(saved)
})
