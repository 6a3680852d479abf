import { ms } from "../parts/time"

interface Pause {
  isPaused: boolean
  until: string | null | undefined
}

const endOf = ({ isPaused, until }: Pause): number =>
  isPaused ? (until ? ms(until) : Number.POSITIVE_INFINITY) : 0

/** A schedule starts no runs until both its own pause and that of its workflow have ended. */
export const longerPause = <T extends Pause>(first: T, second: T): T =>
  endOf(second) > endOf(first) ? second : first
