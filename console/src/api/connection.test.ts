import { afterEach, expect, test, vi } from "vitest"
import { connection } from "./connection"

vi.useFakeTimers()
afterEach(() => connection.answered())

test("the pause grows with each attempt, and stays the same between two of them", () => {
  for (const wanted of [1_000, 2_000, 5_000, 10_000, 10_000]) {
    connection.failed()
    const pause = connection.pause(100)
    expect(Math.abs(pause / wanted - 1)).toBeLessThanOrEqual(0.2)
    // Requests that were sent together are one attempt.
    connection.failed()
    expect(connection.pause(100)).toBe(pause)
    vi.advanceTimersByTime(pause)
  }
  connection.answered()
  expect(connection.pause(100)).toBe(100)
})

test("the longest pause stays the same, so that no request restarts the timer of another", () => {
  const pauses = []
  for (let attempt = 0; attempt < 8; attempt++) {
    connection.failed()
    pauses.push(connection.pause(100))
    vi.advanceTimersByTime(1_000)
  }
  expect(new Set(pauses.slice(3)).size).toBe(1)
})
