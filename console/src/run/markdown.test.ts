import { expect, test } from "vitest"
import { type MarkdownNode, parse, picturesIn, plainText } from "./markdown"

/** As `paragraph(a strong(b))`. */
const outline = (nodes: MarkdownNode[]): string =>
  nodes
    .map(({ kind, text, facts, children }) =>
      kind === "text"
        ? text
        : `${[kind, ...Object.values(facts)].join(" ")}(${text}${outline(children)})`,
    )
    .join("")

test.each([
  ["Title\r\n=====", "heading 1(Title)"],
  ["\n    ## Indented\n    text\n  ", "heading 2(Indented)paragraph(text)"],
  ["3. a\n    - b", "ordered_list 3(list_item(paragraph(a)bullet_list(list_item(paragraph(b)))))"],
  ["```py\n# a\n```", "fence(# a\n)"],
  [
    "a | b\n--|--:\n1 \\| 2 | x<br>y",
    "table(thead(tr(th(a)th text-align:right(b)))tbody(tr(td(1 | 2)td text-align:right(xhardbreak()y))))",
  ],
])("%j has its blocks", (source, expected) => expect(outline(parse(source))).toBe(expected))

test.each([
  ["**a\nb** ~~c~~ `*d*`", "strong(asoftbreak()b) s(c) code_inline(*d*)"],
  ["![a](plot(1).png)![b](<my é.png>)", "image plot(1).png (a)image my é.png (b)"],
  ["https://a.example/a_(b).", "link https://a.example/a_(b)(https://a.example/a_(b))."],
  ["a<!-- hidden\n-->b &lt; \\*", "ab < *"],
])("%j has its spans", (source, expected) =>
  expect(outline(parse(source))).toBe(`paragraph(${expected})`),
)

test.each([
  ["a\n\n<!--\n\n# old\n\n- draft\n-->\n\nb", "paragraph(a)paragraph(b)"],
  ["a\n<!-- one\n\ntwo -->\nb", "paragraph(a)paragraph(b)"],
  ["<!-- hidden -->shown", "paragraph(shown)"],
  ["<!-- open\n\nb", "paragraph(<!-- open)paragraph(b)"],
])("%j shows only what is outside its comment", (source, expected) =>
  expect(outline(parse(source))).toBe(expected),
)

test.each([
  "[a](javascript:alert(1))",
  "<img src=x onerror=ran()>",
  "<script>ran()</script>",
  "p<0.05*, p<0.01**, p<0.001***",
  "2*3*4 = 24, 2**3 + 4**2 = 24",
  "a_b_c, _id_2, *.csv and *.tsv, report.md, www.example.com",
])("%s stays text", (text) => expect(outline(parse(text))).toBe(`paragraph(${text})`))

const depthOf = (nodes: MarkdownNode[]): number =>
  nodes.reduce((most, { children }) => Math.max(most, 1 + depthOf(children)), 0)

test.each([
  ["quotes", `${"> ".repeat(5_000)}deep`],
  ["lists", `${"- ".repeat(5_000)}deep`],
  ["spans", `${"*a **b ".repeat(5_000)}deep${" b** a*".repeat(5_000)}`],
])("%s that lie too deep keep their text", (_, source) => {
  const nodes = parse(`${source}\n\nend`)
  expect(depthOf(nodes)).toBeLessThan(45)
  expect(outline(nodes)).toMatch(/deep.*paragraph\(end\)$/)
})

test("a list shows a description without its markup", () =>
  expect(plainText("Writes **daily**\nto `out_dir`")).toBe("Writes daily to out_dir"))

test("pictures count wherever they are shown, but not in code", () =>
  expect(picturesIn(parse("- [![a][one]](b.md)\n\n`![](2.png)`\n\n[one]: 1.png"))).toEqual([
    "1.png",
  ]))
