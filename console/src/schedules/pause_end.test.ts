import { expect, test } from "vitest"
import { longerPause } from "./pause_end"

test("the pause that ends last counts", () => {
  const pauses = [
    { isPaused: false, until: null },
    { isPaused: true, until: "2026-01-01T00:00:00Z" },
    { isPaused: true, until: "2026-02-01T00:00:00Z" },
    { isPaused: true, until: null },
  ]
  for (const [at, shorter] of pauses.entries()) {
    for (const longer of pauses.slice(at + 1)) {
      expect([longerPause(shorter, longer), longerPause(longer, shorter)]).toEqual([longer, longer])
    }
  }
})
