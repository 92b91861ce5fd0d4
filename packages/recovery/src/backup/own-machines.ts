/** The applications' state machines with which commands replay a log. */
import type { StateMachine } from '@cipherlog/machine'

/** @param folder - default: the variable that nodes read too. @throws CipherlogError `ERR_MACHINE_INVALID` */
export async function ownMachines(folder = process.env['CIPHERLOG_MACHINES_DIR']): Promise<StateMachine[]> {
  if (folder === undefined) return []
  const { loadMachines } = await import('@cipherlog/server')
  return loadMachines(folder)
}
