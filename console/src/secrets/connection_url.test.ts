import { expect, test } from "vitest"
import { storedSecrets, toEdit, urlProblem, userOf, withPassword } from "./connection_url"

test("a password becomes a part of the URL", () => {
  const url = "postgresql://etl@db.example.org/dw?sslmode=require"
  expect(userOf(url)).toBe("etl")
  expect(withPassword(url, "a@b/$&c")).toBe(
    "postgresql://etl:a%40b%2F%24%26c@db.example.org/dw?sslmode=require",
  )
  expect(withPassword("postgresql://etl:old@db/dw", "new")).toBe("postgresql://etl:new@db/dw")
})

test("a URL without a user has no password", () => {
  expect(userOf("https://crm.example.org/api?mail=a@b")).toBe("")
  expect(withPassword("https://crm.example.org/a@b", "secret")).toBe("https://crm.example.org/a@b")
})

test("a shown URL can be edited", () => {
  expect(toEdit("postgresql://etl:***@db/dw")).toBe("postgresql://etl@db/dw")
  expect(urlProblem(toEdit("postgresql://etl:***@db/dw"))).toBe("")
  expect(urlProblem("https://crm.example.org/?token=***")).toMatch(/^Replace/)
  expect(urlProblem("postgresql://etl:pw@db/dw")).toMatch(/^Leave the password out/)
})

test("an edit can keep the secrets that are stored", () => {
  const shown = { url: "https://bot:***@crm/api", header: "X-Key: ***" }
  expect(storedSecrets(shown, "https://bot@crm:81/api")).toEqual(["password", "header"])
  expect(storedSecrets(shown, "https://crm/api")).toEqual(["header"])
  expect(storedSecrets({ url: "https://pd/***", routing_key: "***" }, "")).toEqual([
    "url",
    "routing_key",
  ])
})
