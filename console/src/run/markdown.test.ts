import { expect, test } from "vitest"
import { plainText, toBlocks, toInline } from "./markdown"

test("blocks of a note", () =>
  expect(
    toBlocks(
      [
        "# Title #",
        "First line",
        "second line",
        "- one",
        "  goes on",
        "- two",
        "1. first",
        "",
        "> said",
        "| a | b |",
        "|---|---|",
        "```python",
        "# no title",
        "",
        "x = 1",
        "```",
        "end",
      ].join("\n"),
    ),
  ).toEqual([
    { kind: "heading", text: "Title", level: 1 },
    { kind: "paragraph", text: "First line\nsecond line" },
    { kind: "list", isOrdered: false, items: ["one goes on", "two"] },
    { kind: "list", isOrdered: true, items: ["first"] },
    { kind: "quote", text: "said" },
    { kind: "table", text: "| a | b |\n|---|---|" },
    { kind: "code", text: "# no title\n\nx = 1" },
    { kind: "paragraph", text: "end" },
  ]))

test("spans of a line", () =>
  expect(toInline("a `b*c*` **d** *e* 2 * 3 [f](https://g.example/h)")).toEqual([
    { kind: "text", text: "a " },
    { kind: "code", text: "b*c*" },
    { kind: "text", text: " " },
    { kind: "strong", text: "d" },
    { kind: "text", text: " " },
    { kind: "emphasis", text: "e" },
    { kind: "text", text: " 2 * 3 " },
    { kind: "link", text: "f", href: "https://g.example/h" },
  ]))

test.each(["[a](javascript:alert(1))", "<img src=x onerror=ran()>", "[a](//b.example)"])(
  "%s stays text",
  (text) => expect(toInline(text)).toEqual([{ kind: "text", text }]),
)

test("a list shows a description without its markup", () => {
  expect(plainText("Writes **daily** to `out_dir`")).toBe("Writes daily to out_dir")
})
