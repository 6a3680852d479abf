import { expect, test } from "vitest"
import { toBlocks } from "./markdown"
import { plainText, toInline } from "./markdown_spans"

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
    { kind: "list", start: null, items: ["one\ngoes on", "two"] },
    { kind: "list", start: 1, items: ["first"] },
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

test.each(["2*3*4 = 24", "2**3 + 4**2 = 24"])("%s keeps its stars", (text) =>
  expect(plainText(text)).toBe(text),
)

test("a list shows a description without its markup", () => {
  expect(plainText("Writes **daily** to `out_dir`")).toBe("Writes daily to out_dir")
})

test.each([
  ["- a\n    - b\n\t- c\n- d", { items: ["a\n  - b\n  - c", "d"] }],
  ["3. a\n\n   ```\n    b\n   ```\n\n4. c", { start: 3, items: ["a\n\n```\n b\n```", "c"] }],
  ["Title\n=====\n<!-- hidden -->", { kind: "heading", text: "Title", level: 1 }],
  ["\n    ## Indented\n  ", { kind: "heading", text: "Indented", level: 2 }],
  ["<!-- -->\n      a\n\n    1 2\n", { kind: "code", text: "  a\n\n1 2" }],
  ["a | b\n--|--:\n1 | 2", { kind: "table" }],
])("%j is one block", (source, block) => expect(toBlocks(source)).toMatchObject([block]))

test.each([
  ["![a](plot(1).png)", { kind: "picture", href: "plot(1).png" }],
  ["![a](<my plot.png>)", { kind: "picture", href: "my plot.png" }],
  ["https://a.example/_b_", { kind: "link", href: "https://a.example/_b_" }],
  ["https://a.example/café", { kind: "link" }],
  ["https://a.example/a_(b)", { kind: "link" }],
  ["***a***", { kind: "strong", text: "*a*" }],
  ["_a b_", { kind: "emphasis", text: "a b" }],
  ["~~a~~", { kind: "struck" }],
  ["<br>", { kind: "break" }],
  ["\\*", { text: "*" }],
  ["&lt;", { kind: "text", text: "<" }],
  ["a_b_c, _id_2, __init__, *.csv and *.tsv", { kind: "text" }],
])("%j is one span", (source, span) => expect(toInline(source)).toMatchObject([span]))
