/** Distinguishes the damage of a source, around which a restore continues, from errors that must end it. */
import { storageProblemOf } from '@cipherlog/storage'

export function unlessDamaged<T>(read: () => Promise<T>, onDamage: (why: string) => void): Promise<T | undefined> {
  return read().catch((error: unknown) => void onDamage(damageIn(error)))
}

/** The message of an error that a damaged disk explains. A full scratch folder, and any other error, is thrown again. */
export function damageIn(error: unknown): string {
  const { code, message } = error as NodeJS.ErrnoException
  if (code === undefined || storageProblemOf(error) === 'full') throw error
  return message
}
