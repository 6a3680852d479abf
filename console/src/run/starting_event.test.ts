import { expect, test } from "vitest"
import { startingEvent } from "./starting_event"

test.each(["hook/orders", "postgres://db:5432/shop/orders"])(
  "an event of %s keeps its whole name",
  (name) => {
    expect(startingEvent(`submitted by event 6 of ${name}: sales version 1`)).toBe(
      `event 6 of ${name}`,
    )
  },
)
