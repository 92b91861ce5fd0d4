/** Exponential backoff. A caller that wants jitter adds it, with its own source of randomness. */

/** A pause after it has doubled `times` times, but at most `max`. The unit is the caller's: milliseconds or ticks. */
export const doubledPause = (pause: number, max: number, times = 1): number => Math.min(max, pause * 2 ** times)
