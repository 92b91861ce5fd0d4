/** The limits of the viewer, which the page and its worker share (docs/reference/limits.md). */

export interface ViewerLimits {
  readonly eventsMax: number
  /** The estimated memory of the opened events. */
  readonly bytesMax: number
}

/** A browser ends a tab that takes a few gigabytes, and the user would then get no verdict either. */
export const viewerLimits: ViewerLimits = { eventsMax: 200_000, bytesMax: 400_000_000 }

export const rowsPerPage = 50
export const columnsMax = 12

/** What the rows of each kind of export are called. */
export const nouns = { events: 'event', history: 'version', subject: 'record' } as const
