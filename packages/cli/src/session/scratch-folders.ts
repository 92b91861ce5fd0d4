/** Removes the scratch folders of a command when a signal ends it. They can hold a whole backup, also a decrypted one. */
import { rmSync } from 'node:fs'
import { ownScratchIn } from '@cipherlog/storage'

const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const
/** Writes that are under way can add files to a folder while it is being removed. */
const passesMax = 5

/**
 * Runs a command that does not listen for signals itself. A signal still ends the process at once, and is still its cause of death.
 * @param parents - the folders in which `work` calls `createScratch`.
 */
export async function removingScratch<T>(parents: readonly string[], work: () => Promise<T>): Promise<T> {
  const removeAll = (): void => {
    for (let pass = 0; pass < passesMax; pass++) {
      try {
        for (const folder of parents.flatMap(ownScratchIn)) rmSync(folder, { recursive: true, force: true })
      } catch {
        // The process must end anyway, and the next command removes what the last pass leaves.
      }
    }
  }
  const onSignal = (signal: NodeJS.Signals): void => {
    stopListening()
    removeAll()
    process.kill(process.pid, signal)
  }
  const stopListening = (): void => {
    for (const signal of signals) process.off(signal, onSignal)
    process.off('exit', removeAll)
  }
  for (const signal of signals) process.on(signal, onSignal)
  // A closed standard output ends the process without a signal.
  process.on('exit', removeAll)
  try {
    return await work()
  } finally {
    stopListening()
  }
}
