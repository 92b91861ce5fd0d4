/** `cipherlog circuits`: builds, tests and registers an application's own circuit. Only `register` and `list` need a cluster. */
import { basename } from 'node:path'
import { UsageError } from '@cipherlog/common/exit-codes'
import { readText, replaceContent } from '@cipherlog/common/files'
import { CipherlogError, encode, toHex, utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { circuitId } from '@cipherlog/format/common'
import {
  circuitSourceBytesMax,
  encodeCircuitFile,
  type CircuitFile,
  type ProvenField,
} from '@cipherlog/format/own-circuit'
import type { CliCommand, Context } from '../../session/context.ts'
import { withAnonymousClient, withOperator } from '../../session/session.ts'
import { table } from '../../terminal/table.ts'
import { readCeremony, withTrust, type TrustOptions } from '../keys/ceremony.ts'
import { testCases } from './cases.ts'
import { circuitEnding, loadProver, readCircuit } from './circuit-files.ts'
import { formatFields, parseFields } from './fields.ts'

const aboutBuild = `
The file is circom 2, and has this template:

  template Rule() {
      signal input value[N], old[N], isNew, parameter;
  }

value and old have the N fields in the order of --fields. For a new name, isNew
is 1 and old is all 0. Fits(bits)(x) demands 0 <= x < 2^bits. The template may
include files of circomlib, as in "circomlib/circuits/comparators.circom".

The result has development keys, which a production cluster refuses.
`

const aboutCases = `
The cases are a JSON list. Each has a value, and expects "accepted" or "refused":

  [{ "name": "a sale", "parameter": 50, "expect": "accepted",
     "old": { "inStock": 100, "sold": 7 }, "value": { "inStock": 97, "sold": 10 } }]

Leave out old for a new name. Each case is also checked against the constraints,
which finds many of the checks that a dishonest writer could skip.
`

const aboutRegister = `
A circuit cannot be replaced or withdrawn, and its source is public. Keep its
file: running this command again gives it to nodes that lack it, for example
after a restore. A production cluster needs --ceremony.
`

interface BuildOptions {
  readonly fields: readonly ProvenField[]
  readonly name?: string
  readonly out?: string
}

interface RegisterOptions extends TrustOptions {
  readonly ceremony?: string
}

export function addCircuits(program: CliCommand): void {
  const circuits = program.command('circuits').description('state your own rule for values that servers cannot read')
  circuits
    .command('build')
    .description('compile a circom template, and make development keys for it')
    .argument('<template>', 'a file such as stock.circom')
    .requiredOption('--fields <list>', 'the fields that the rule sees, such as inStock:u32,sold:u32', parseFields)
    .option('--name <name>', "the circuit's name; default: the template's file name")
    .option('--out <file>', `the file to write or replace; default: NAME${circuitEnding}`)
    .addHelpText('after', aboutBuild)
    .handle(build)

  circuits
    .command('test')
    .description('try a circuit on examples, and look for missing constraints')
    .argument('<circuit>', `the built file, with or without ${circuitEnding}`)
    .argument('<cases>', 'a JSON file of examples')
    .addHelpText('after', aboutCases)
    .onClosedPipe('finish')
    .handle(testCases)

  withTrust(circuits.command('register'))
    .description('register a circuit permanently and send it to the nodes; needs an operator')
    .argument('<circuit>', `the built file, with or without ${circuitEnding}`)
    .option('--ceremony <file>', 'use the keys of this complete ceremony')
    .addHelpText('after', aboutRegister)
    .handle(register)

  circuits.command('list').description("list the applications' circuits").onClosedPipe('stop').handle(list)
}

async function build({ output }: Context, template: string, options: BuildOptions): Promise<void> {
  const { fields, name: id = basename(template).replace(/\.circom$/, ''), out = id } = options
  await requireId(id)
  const source = await readText(template)
  if (utf8(source).length > circuitSourceBytesMax) {
    throw new UsageError(`${template} has more than ${circuitSourceBytesMax} bytes, the most that a template may have.`)
  }
  const prover = await loadProver('Building a circuit')
  const { constraints, warnings, ...parts } = await prover
    .buildCircuit({ source, fields }, (step) => output.progress(`${step} …`))
    .catch((error: unknown) => {
      if (!(error instanceof CipherlogError)) throw error
      const { code, message, details } = error
      throw new CipherlogError(
        code,
        message.replaceAll('"rule.circom"', () => `"${template}"`),
        { details },
      )
    })
  const file = out.endsWith(circuitEnding) ? out : `${out}${circuitEnding}`
  await replaceContent(file, encodeCircuitFile({ version: 1, id, fields: [...fields], source, ...parts }))
  const r1cs = sha256(parts.r1cs)
  output.result(
    { id, file, fields, constraints, source: sha256(utf8(source)), r1cs, warnings },
    `Built ${file}: ${constraints} constraints, with the hash ${toHex(r1cs)}.`,
  )
  for (const warning of warnings) output.note(warning)
}

async function requireId(id: string): Promise<void> {
  try {
    encode(circuitId, id)
  } catch {
    throw new UsageError(
      `${JSON.stringify(id)} cannot name a circuit; give --name with a-z, 0-9 and dashes, at most 64 characters.`,
    )
  }
  const problem = (await import('@cipherlog/registry')).problemOfOwnCircuitId(id)
  if (problem !== undefined) throw new UsageError(problem)
}

async function register(context: Context, name: string, options: RegisterOptions): Promise<void> {
  const { output, requestFile } = context
  if (options.ceremony === undefined && (options.hash ?? options.trustPowers) !== undefined) {
    throw new UsageError('--hash and --trust-powers are for --ceremony.')
  }
  const { stored, circuit } = await readCircuit(name)
  const ceremony = await ceremonyOf(context, circuit, options)
  const { id, event, problems } = await withOperator(context, async (operator) => {
    const upload = requestFile === undefined
    const onUpload = (address: string) => output.progress(`Giving the circuit to ${address} …`)
    const registered = await operator.registerCircuit(stored, { upload, onUpload, ceremony })
    if (!upload)
      output.note('Once that was submitted, run this command again without --request: it gives the file to the nodes.')
    return registered
  })
  output.result(
    { id, registered: event !== undefined, ...event, problems },
    event === undefined ? `The cluster has the circuit ${id} already.` : `Registered the circuit ${id}.`,
  )
  output.note(
    problems.length > 0
      ? `${problems.join(' ')} Run this command again when every node is up.`
      : `Use it with \`cipherlog namespaces create NAME --machine kv --circuit ${id}\`.`,
  )
}

async function ceremonyOf(context: Context, circuit: CircuitFile, { ceremony, hash, trustPowers }: RegisterOptions) {
  if (ceremony === undefined) return undefined
  const { content, options, listing } = await readCeremony(context, ceremony, { hash, trustPowers }, [circuit])
  context.output.note(listing)
  return { file: content, hashes: hash, trustedPowers: trustPowers, onProgress: options.onProgress }
}

async function list(context: Context): Promise<void> {
  const all = await withAnonymousClient(context, ({ view }) => Promise.resolve(view.current.registry.circuits))
  const own = all.flatMap(({ id, r1cs, ceremony, rule }) => (rule === undefined ? [] : { id, ...rule, r1cs, ceremony }))
  const rows = own.map(({ id, fields, ceremony, r1cs }) => [
    id,
    formatFields(fields),
    ceremony === undefined ? 'development' : 'ceremony',
    toHex(r1cs),
  ])
  context.output.result({ circuits: own }, table(['circuit', 'fields', 'keys', 'hash of the constraints'], rows))
}
