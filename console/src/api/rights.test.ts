import { expect, test } from "vitest"
import { allows, loweredBy } from "./rights"

const grants = [
  { role: "operator", pattern: "etl_*" },
  { role: "viewer", pattern: "*" },
]

test("a role includes those below it, within its pattern", () => {
  expect(allows(grants, "operator", "etl_orders")).toBe(true)
  expect(allows(grants, "viewer", "hr_pay")).toBe(true)
  expect(allows(grants, "operator", "hr_pay")).toBe(false)
  expect(allows(grants, "author", "etl_orders")).toBe(false)
})

test("a pattern has to lie within a grant, and no name means any", () => {
  expect(allows(grants, "operator", "etl_eu_*")).toBe(true)
  expect(allows(grants, "operator", "*")).toBe(false)
  expect(allows(grants, "operator")).toBe(true)
})

test("what belongs to Grampus is for admins", () => {
  expect(allows(grants, "viewer", "grampus.workbench")).toBe(false)
  expect(allows([{ role: "admin", pattern: "*" }], "viewer", "grampus.workbench")).toBe(true)
})

test("only a lower role on the same pattern takes rights away", () => {
  const held = { role: "author", pattern: "etl_*" }
  expect(loweredBy([held], { role: "viewer", pattern: "etl_*" })).toBe(held)
  expect(loweredBy([held], { role: "viewer", pattern: "*" })).toBeUndefined()
  expect(loweredBy([{ ...held, role: "viewer" }], held)).toBeUndefined()
  expect(loweredBy([held], held)).toBeUndefined()
})
