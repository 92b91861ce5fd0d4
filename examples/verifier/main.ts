/** The command of the example verifier. README.md describes it. */
import { parseArgs } from 'node:util'
import { verifyDisclosure } from './disclosure.ts'
import { matchEvents } from './evidence.ts'
import { verifyExport } from './export.ts'
import { applied } from './formats.ts'
import { fromBase64, Refusal } from './primitives.ts'
import { verifyReceipt } from './receipt.ts'
import { readFile, Trails } from './trail.ts'
import { toJson, type Value } from './value.ts'

const usage = `Usage:
  node main.ts receipt FILE POLICY
  node main.ts disclosure FILE POLICY [--trust-replicas] [--trust-writer] [--writer-key HEX] [--policy-chain FILE]
  node main.ts export FILE POLICY --trails FOLDER --namespace NAME [--partition-id HEX] [--directory FILE]
                                  [--trust-writer] [--accept-unreadable] [--writer-key HEX]... [--policy-chain FILE]
  node main.ts events FILE POLICY --namespace NAME [--partition-id HEX]
                                  [--trust-writer] [--writer-key HEX]... [--policy-chain FILE]`

const [flag, text] = [{ type: 'boolean' }, { type: 'string' }] as const
const secondContent = 'that the writer has prepared no second content for somebody else'

const eventOptions = {
  namespace: text,
  'partition-id': text,
  'trust-writer': flag,
  'writer-key': { type: 'string', multiple: true },
  'policy-chain': text,
} as const
const askedRange = 'that `since` and `until` are the range that you asked for'

interface Report {
  readonly facts: Value
  readonly notChecked: readonly (string | false)[]
  readonly conclusion: string
}

function parseKey(key: string): Buffer {
  if (!/^[0-9a-f]{64}$/.test(key)) throw new TypeError('--writer-key must have 64 hex digits.')
  return Buffer.from(key, 'hex')
}

function reportReceipt(file: string, policy: Buffer, args: string[]): Report {
  parseArgs({ args })
  const { position, leaf, rescued } = verifyReceipt(readFile(file, 2 ** 23), policy)
  const notChecked = ['which bundle has this digest, and who has signed it', 'that the log still has the leaf']
  const conclusion = leaf.verdicts?.some((verdict) => verdict !== applied)
    ? 'valid, but not every command was applied'
    : 'valid'
  return { facts: { position, ...leaf, rescued }, notChecked, conclusion }
}

function reportDisclosure(file: string, policy: Buffer, args: string[]): Report {
  const { values } = parseArgs({
    args,
    options: {
      'require-signature': flag,
      'trust-replicas': flag,
      'trust-writer': flag,
      'writer-key': text,
      'policy-chain': text,
    },
  })
  const { 'writer-key': key, 'policy-chain': chain } = values
  const options = {
    requireSignature: values['require-signature'] ?? values['trust-replicas'] !== true,
    trustWriter: values['trust-writer'],
    writerKey: key === undefined ? key : parseKey(key),
    policyChain: chain === undefined ? chain : readFile(chain, 2 ** 22),
  }
  const facts = verifyDisclosure(readFile(file, 2 ** 25), policy, options)
  const notChecked = [
    facts.restsOn === 'quorum'
      ? "the writer's signature, so replicas could have forged the whole file"
      : "that the writer's key was still valid",
    facts.restsOn === 'signature' && !key && "that the key is the writer's, because operators can register any key",
    facts.restores.length > 0 && !chain && 'that the restores took place, because operators alone can forge them',
    facts.binding === 'writer' && secondContent,
    'that the record is the newest, or that the log still has it',
    'that readers can open the record, or find it under its name, partition and tags',
  ]
  return { facts, notChecked, conclusion: 'valid' }
}

function demandsOf(values: ReturnType<typeof parseArgs<{ options: typeof eventOptions }>>['values']) {
  const { namespace, 'policy-chain': chain } = values
  if (namespace === undefined) throw new TypeError(usage)
  return {
    namespace,
    partitionId: values['partition-id'],
    trustWriter: values['trust-writer'],
    writerKeys: values['writer-key']?.map(parseKey),
    policyChain: chain === undefined ? chain : readFile(chain, 2 ** 22),
  }
}

const withDates = (facts: { since: number; until: number; asOf: number | undefined }) => ({
  ...facts,
  since: new Date(facts.since),
  until: new Date(facts.until),
  asOf: facts.asOf === undefined ? undefined : new Date(facts.asOf),
})

function reportEvents(file: string, policy: Buffer, args: string[]): Report {
  const demands = demandsOf(parseArgs({ args, options: eventOptions }).values)
  const { checkpoints: _, ...result } = matchEvents(readFile(file, 2 ** 30), policy, demands)
  const notChecked = [
    askedRange,
    'that the keys of the writers and of the exporter were still valid',
    !demands.writerKeys && "that the keys are the writers', because operators can register any key",
    result.restores.length > 0 && !demands.policyChain && 'that the restores took place',
    'that the log still has the records',
    result.binding === 'writer' && secondContent,
    result.unreadable > 0 && 'that the withheld records are unreadable',
    result.statedLeftOut > 0 && 'that the records that are left out were erased or have expired',
    result.checkedForMissing && 'that the quorum has numbered the events rightly, which only a replay checks',
  ]
  if (result.checkedForMissing) {
    const withheld = result.statedLeftOut + result.unreadable
    const conclusion = result.isComplete
      ? 'No event is missing.'
      : `No event is missing, but the file withholds ${withheld}.`
    return { facts: withDates(result), notChecked, conclusion }
  }
  const found =
    result.records > 0 ? 'The events match a cosigned log.' : 'A file without events proves nothing offline.'
  return { facts: withDates(result), notChecked, conclusion: `Not checked for missing events. ${found}` }
}

function reportExport(file: string, policy: Buffer, args: string[]): Report {
  const options = { ...eventOptions, trails: text, directory: text, 'accept-unreadable': flag }
  const { values } = parseArgs({ args, options })
  if (values.trails === undefined) throw new TypeError(usage)
  const groups = values.directory === undefined ? '{}' : readFile(values.directory, 2 ** 24).toString()
  const result = verifyExport(readFile(file, 2 ** 30), new Trails(values.trails, policy), {
    ...demandsOf(values),
    directory: (JSON.parse(groups) as { entries?: string[] }).entries?.map(fromBase64),
    acceptUnreadable: values['accept-unreadable'],
  })
  const notChecked = [
    askedRange,
    'the rules, which only a replay checks: sessions, grants, revocations, transactions, batch records and the directory',
    'the signatures of rejected bundles, and of key events that an export does not depend on',
    'the files that an export does not need: hash tiles, bodies and the checkpoints of ended logs',
    'that witnesses have seen the newest leaves of groups',
    result.binding === 'writer' && secondContent,
    result.unreadable > 0 && 'that the withheld records are unreadable',
    result.expiredAfterShown > 0 && 'that no expired record was cut out, although the file shows an older one',
    result.restores.length > 0 && 'which records a restore has lost',
  ]
  const facts = withDates(result)
  return { facts, notChecked, conclusion: 'The export matches the cosigned trail. The trail itself was not audited.' }
}

try {
  const [kind = '', file, policy, ...args] = process.argv.slice(2)
  const report = new Map(
    Object.entries({
      receipt: reportReceipt,
      disclosure: reportDisclosure,
      export: reportExport,
      events: reportEvents,
    }),
  ).get(kind)
  if (report === undefined || file === undefined || policy === undefined) throw new TypeError(usage)
  const { facts, notChecked, conclusion } = report(file, readFile(policy, 16_384), args)
  const always = [
    'that the times and verdicts are right',
    'that the signers are still in office, and have signed no other history',
  ]
  console.log(toJson(facts))
  for (const gap of [...always, ...notChecked]) if (gap) console.log(`Not checked: ${gap}.`)
  console.log(conclusion)
} catch (error) {
  console.error(error instanceof Refusal ? `Refused (${error.step}): ${error.message}` : (error as Error).message)
  process.exitCode = error instanceof Refusal ? 1 : 2
}
