/** Known bugs of the SDK's transactions: each takes one rule out. Most need a leader that lies, so a unit test catches them. */
import { type Patch } from './mutants.ts'

export interface SdkMutant {
  readonly name: string
  readonly patches: readonly Patch[]
  /** The test that must fail: its file, and a part of its title. */
  readonly test: { readonly file: string; readonly title: string }
}

const source = (name: string): string => `packages/client/src/${name}.ts`

function mutant(
  name: string,
  [file, find, replace]: readonly [string, string, string],
  test: string,
  title: string,
): SdkMutant {
  return { name, patches: [{ file: source(file), find, replace }], test: { file: source(`${test}.test`), title } }
}

const [oneLog, twoPhase] = ['transactions/one-log', 'transactions/two-phase']

export const sdkMutants: readonly SdkMutant[] = [
  mutant(
    'reads-are-not-checked',
    ['transactions/attempt', 'Promise.all([...writes, ...checks])', 'Promise.all(writes)'],
    oneLog,
    'only read was changed',
  ),
  mutant(
    'absent-names-are-read-twice',
    ['transactions/attempt', 'if (absent.length > 1) return undefined', ''],
    oneLog,
    'comes and goes',
  ),
  mutant(
    'conflict-without-receipt',
    ['transactions/commit', 'if (writeCount > 0) {', 'if (writeCount < 0) {'],
    oneLog,
    'reports a conflict for a commit',
  ),
  mutant(
    'prepare-without-receipt',
    ['transactions/two-phase', '      await receipt()\n', ''],
    twoPhase,
    'only claims to have prepared',
  ),
  mutant(
    'abort-without-receipt',
    ['transactions/decisions', 'await provenReceipt(done, outcome, signal)', '{ leafRecord: { logTime: answeredAt } }'],
    twoPhase,
    'reports an abort for its commit',
  ),
  mutant(
    'lock-without-receipt',
    ['write/bundler', 'prove(rejected).catch(fail), ', ''],
    twoPhase,
    'only claims the lock',
  ),
  mutant(
    'locked-write-is-overtaken',
    ['write/locked-writes', '!keys.some((key) => waiting.has(key))', 'true'],
    twoPhase,
    'before later writes of its name',
  ),
  mutant(
    'locked-key-fails-its-request',
    ['read/value-batches', "error.code === 'ERR_KEYS_LOCKED' && rest.length > 1", 'false'],
    'read/value-batches',
    'hold up no read',
  ),
  mutant(
    'own-commit-is-forgotten',
    ['transactions/two-phase', "if (place.op !== 'check') sealed", 'if (false) sealed'],
    twoPhase,
    'changed name of its own commit',
  ),
  mutant(
    'own-new-name-is-absent',
    ['read/reader', '(put) => put ?? again()', '(put) => put'],
    twoPhase,
    'new name of its own commit',
  ),
  mutant(
    'first-leaves-are-entries',
    ['watch/log-entry', 'stored.record.verdicts![0] !== verdicts.applied) return []', 'false) return []'],
    twoPhase,
    'each write appears once',
  ),
]
