import { expect, test } from "vitest"
import { byField, readTexts } from "../workflow/form_values"
import { own, shareUnchanged } from "./names"

const NAMES = ["constructor", "__proto__", "toString", "hasOwnProperty"]

test.each(NAMES)("a form sends a param named %s, and invents no error for it", (name) => {
  const { params, errors } = readTexts([{ name, type: "str" }], { [name]: "x" })
  expect(JSON.stringify(params)).toBe(`{"${name}":"x"}`)
  expect([errors[name], byField([]).fields[name], own({}, name)].filter(Boolean)).toEqual([])
})

test.each(NAMES)("a refreshed response keeps a field named %s", (name) => {
  const text = (step: number) => `{"items":[{"${name}":null,"step":${step}}]}`
  expect(JSON.stringify(shareUnchanged(JSON.parse(text(1)), JSON.parse(text(2))))).toBe(text(2))
})

test("an unchanged response is reused", () => {
  const before = { items: [{ name: "a" }] }
  expect(shareUnchanged(before, JSON.parse(JSON.stringify(before)))).toBe(before)
})
