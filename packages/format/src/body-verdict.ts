/**
 * What the log says about the body of a command (docs/internals/trail-repair.md). `judgeBody` of the registry decides it.
 */

/**
 * `unknown`: the facts at hand do not decide. `required`: every copy must have the body. `erased`: no copy may have it.
 * `expired`: a copy may lack it. Peers send the index in this list.
 */
export const bodyVerdicts = ['unknown', 'required', 'erased', 'expired'] as const
export type BodyVerdict = (typeof bodyVerdicts)[number]

/** Whether a verdict explains zeros. A body that is gone never becomes required again. */
export const isBodyGone = (verdict: BodyVerdict | undefined): boolean => verdict === 'erased' || verdict === 'expired'

/** Audits and backups name a required body that is missing until a copy appears, or until the log explains it. */
export const lostBodyRemedy =
  'Repair it from another node or an older backup. If no copy has it, erase its name or subject, or let a retention end it; until then a restore needs --force.'
