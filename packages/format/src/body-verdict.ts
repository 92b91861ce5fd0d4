/**
 * What the log says about the body of a command (docs/internals/design.md "Repair of trails"). `judgeBody` of the
 * registry decides it.
 */

/**
 * `unknown`: the facts at hand do not decide. `required`: every copy must have the body. `erased`: no copy may have it.
 * `expired`: a copy may lack it. Peers send the index in this list.
 */
export const bodyVerdicts = ['unknown', 'required', 'erased', 'expired'] as const
export type BodyVerdict = (typeof bodyVerdicts)[number]

/** Whether a verdict explains zeros. A body that is gone never becomes required again. */
export const isBodyGone = (verdict: BodyVerdict | undefined): boolean => verdict === 'erased' || verdict === 'expired'

/** Backups name a required body that is missing until a copy appears, the log explains it, or operators accept its loss. */
export const lostBodyRemedy =
  'Repair it from another node or an older backup. If no copy has it, erase its name or subject, or give it up with `cipherlog cluster losses` and `accept-loss`.'

/** The cost of a lost body if the state depends on it. The clause follows the position of that body. */
export const costOfCut =
  "is an amount, a proof or a command of an application's own machine, so no backup is whole without it, and a restore loses every later write of that log"
