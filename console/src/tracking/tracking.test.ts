import { expect, test } from "vitest"
import { joinAttempts, StreamReader, smooth, valueAt } from "./curves"
import { captionOf, isThumbnail } from "./pictures"
import {
  distinctTexts,
  linearAxis,
  linePath,
  logAxis,
  preciseText,
  spaced,
  valueText,
} from "./scale"

function read(attempt: number, ...pieces: string[]) {
  const reader = new StreamReader(attempt)
  for (const piece of pieces) reader.add(piece)
  return reader
}

test("lines may arrive in pieces, lack a step, or be no JSON", () => {
  const curves = read(
    1,
    '{"step": 4, "lo',
    'ss": 1}\nnoise\n[1]\n{"loss": NaN, "a NaN": "x"}\n',
  ).curves
  expect([...curves.keys()]).toEqual(["loss"])
  expect(curves.get("loss")?.map(({ step, value }) => [step, value])).toEqual([
    [4, 1],
    [5, Number.NaN],
  ])
})

test("a later attempt replaces the steps that it repeats", () => {
  const lines = (...steps: number[]) => steps.map((step) => `{"step":${step},"loss":1}\n`)
  const joined = joinAttempts([read(1, ...lines(0, 1, 2, 3)), read(2, ...lines(2))])
  expect(joined.get("loss")?.map(({ attempt }) => attempt)).toEqual([1, 1, 2])
})

test("a resumed attempt continues the curves that it logs without steps", () => {
  const first = read(1, '{"a":1,"b":1}\n')
  const second = read(2, '{"resumed_metrics":true}\n{"a":2}\n{"step":0,"b":2}\n')
  const third = read(3, '{"resumed_metrics":"a"}\n{"step":0,"a":3}\n')
  const joined = joinAttempts([first, second, third])
  expect(joined.get("a")?.map(({ step }) => step)).toEqual([0, 1, 2])
  expect(joined.get("b")?.map(({ value }) => value)).toEqual([2])
})

test("smoothing begins at the first value and skips NaN", () => {
  expect(smooth([4, Number.NaN, 1], 0.5)).toEqual([4, Number.NaN, 2])
})

test("axes have round ticks", () => {
  expect(linearAxis(0.31, 0.72, 5).ticks).toEqual([0.4, 0.5, 0.6, 0.7])
  expect(logAxis(0.0008, 3, 5).ticks).toEqual([0.001, 0.01, 0.1, 1])
  expect(linearAxis(2, 2, 5).place(2)).toBeCloseTo(0.5)
  expect([0.123456, 3e-4, 12345.6, Number.NaN].map(valueText)).toEqual([
    "0.1235",
    "3e-4",
    "12,346",
    "NaN",
  ])
})

test("a path keeps spikes within a pixel, and has gaps", () => {
  expect(linePath([1, 1.2, 1.4, 2, 3], [5, 90, 6, Number.NaN, 7])).toBe(
    "M1.0 5.0h0V5.0V90.0V6.0M3.0 7.0h0",
  )
})

test("values that differ don't look the same side by side", () => {
  expect(distinctTexts([0.98123, 0.98124, undefined])).toEqual(["0.98123", "0.98124", ""])
  expect(distinctTexts([0.98123, 0.98123, 0.5])).toEqual(["0.9812", "0.9812", "0.5"])
})

test("long labels get room", () => {
  const ticks = (label: string) => [0, 80, 160].map((at) => ({ label, at }))
  expect(spaced(ticks("1,000")).map(({ at }) => at)).toEqual([0, 80, 160])
  expect(spaced(ticks("1798578368500")).map(({ at }) => at)).toEqual([0, 160])
})

test("a picture from log_image appears once, with its key and step", () => {
  const logged = "images/val~samples+step+10+timestamp+1798578380114+14bfbb4c-ccb9"
  const names = [`${logged}.png`, `${logged}+compressed.webp`, "images/a+compressed.webp"]
  expect(names.filter((name) => !isThumbnail(name)).map(captionOf)).toEqual([
    "val/samples, step 10",
    "images/a+compressed.webp",
  ])
})

test("numbers get only the digits that they need", () => {
  expect(distinctTexts([0.98123111111, 0.98124222222])).toEqual(["0.98123", "0.98124"])
  expect([0.1 + 0.2, 0.99999, 1 / 3, 123456789.2].map((each) => preciseText(each)).join(" ")).toBe(
    "0.3 0.99999 0.333333 123456789",
  )
})

test("a metric as the axis is interpolated between its steps, but never beyond them", () => {
  const epochs =
    read(1, '{"step":10,"e":1}\n{"step":20,"e":2}\n{"step":60,"e":3}\n').curves.get("e") ?? []
  expect([9, 10, 15, 20, 30, 60, 61].map((step) => valueAt(epochs, step)).join(" ")).toBe(
    "NaN 1 1.5 2 2.25 3 NaN",
  )
  expect(valueAt([], 0)).toBeNaN()
})
