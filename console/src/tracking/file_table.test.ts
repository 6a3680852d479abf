import { expect, test } from "vitest"
import { readFileTable } from "./file_table"

const read = (name: string, text: string, isWhole = true) =>
  readFileTable(name, text, isWhole)?.map((row) => row.map(({ text }) => text).join("|"))

test("CSV files as people save them", () => {
  expect(read("a.csv", ',b\r\n0,"x, ""y""\nz"\r\n\r\n')).toEqual(["|b", '0|x, "y"\nz'])
  expect(read("a.CSV", "a;b\n1,5;007")).toEqual(["a|b", "1,5|007"])
  expect(read("a.tsv", "a\tb\n1\t\n")).toEqual(["a|b", "1|"])
})

test("the beginning of a file ends with its last whole row", () => {
  expect(read("a.csv", "a,b\n1,2\n3,4", false)).toEqual(["a|b", "1|2"])
  expect(read("a.csv", 'a,b\n1,2\n3,"x\ny', false)).toEqual(["a|b", "1|2"])
})

test("a table of MLflow keeps its numbers", () => {
  const text = '{"columns":["q","id"],"data":[["why?",9007199254740993],[null,[1]]]}'
  expect(read("t.json", text)).toEqual(["q|id", "why?|9007199254740993", "null|[1]"])
})

test.each([
  ["a.csv", "a,b\n1,2,3\n"],
  ["a.csv", 'a,b\n1,2\n3,4"\n5,6\n'],
  ["a.txt", "a,b\n1,2\n"],
  ["a.json", '{"columns":["a","b"],"data":[[1,2]],"more":1}'],
  ["a.json", '{"columns":"ab","data":3}'],
  ["a.json", "null"],
])("%s with %j stays text", (name, text) => {
  expect(read(name, text)).toBeUndefined()
})
