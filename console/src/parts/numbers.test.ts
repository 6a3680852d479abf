import { expect, test } from "vitest"
import { readInteger, readNumber } from "./numbers"

test("numbers are read as people write them", () => {
  expect([".5", " 5. ", "+1E3", "-0.25"].map(readNumber)).toEqual([0.5, 5, 1000, -0.25])
  expect(["007", "+9007199254740993"].map(readInteger)).toEqual([7, 9007199254740993n])
})

test.each(["", " ", "0x10", "0b1", "1,5", "1e999", "Infinity", "."])("%j is no number", (text) => {
  expect([readNumber(text), readInteger(text)]).toEqual([null, null])
})
