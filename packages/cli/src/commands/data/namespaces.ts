/** `cipherlog namespaces`: creates and lists namespaces, and sets their retention and their term. */
import type { Cipherlog } from '@cipherlog/client'
import { UsageError } from '@cipherlog/common/exit-codes'
import { formatDuration, parseYears } from '@cipherlog/common/units'
import { CipherlogError, encode, errorCode, spellDuration, toHex, unitMs } from '@cipherlog/core'
import {
  namespaceName,
  readPolicies,
  suiteNames,
  suites,
  type KeysetMember,
  type NamespaceDefinition,
  type Retention,
  type Suite,
} from '@cipherlog/format'
import type { Operator, WantedNamespace } from '@cipherlog/operator'
import { declaredNameOf, shownMachine, shownName } from '@cipherlog/registry/statistics-names'
import type { LoadedMachine } from '@cipherlog/server'
import { id, integer, oneOf } from '../../arguments/arguments.ts'
import { confirm } from '../../session/confirm.ts'
import { CommandEnded, type CliCommand, type Context } from '../../session/context.ts'
import { opensMoreHelp, withConsent } from '../../session/key-changes.ts'
import { changeAccess, withAnonymousClient, withOperator } from '../../session/session.ts'
import { table } from '../../terminal/table.ts'

interface CreateOptions {
  readonly machine: string
  readonly keyset: string
  readonly circuit?: string
  readonly length?: number
  readonly maxAbs?: number
  readonly maxCount?: number
  readonly read?: string
  readonly permanent?: string
  readonly ordered?: true
  readonly delete?: boolean
  readonly parameter?: number
  readonly keep?: string
  readonly isolation?: boolean
  readonly ifNotExists?: true
  readonly yes?: true
}

const grantOperationsMax = 16
const [keepMsMax, permanentMsMax] = [36_500 * unitMs['d']!, 100 * unitMs['y']!]
const machines = ['kv', 'log', 'counter', 'vector'] as const
type Machine = (typeof machines)[number] | 'application'

/** The suite of a new keyset for each machine. */
const suiteOfMachine: Readonly<Record<Machine, Suite>> = {
  kv: suites.hpkeXwing,
  log: suites.hpkeXwing,
  counter: suites.elgamalBjj,
  vector: suites.bfv4096,
  application: suites.hpkeXwing,
}

const bound = integer(1, 0x7fff_ffff)

const aboutGranted = `
With --read granted, replicas serve the ciphertext of this namespace only to
clients with a grant such as orders:read. You get that grant;
\`cipherlog clients add\` and \`clients grant\` give it to others. To decrypt, they
also need the keys: give either command --read. The choice is permanent, and has
these limits:

  - Hosts of replicas, backups and copies of a node's trail still hold the
    ciphertext. Only the key keeps the content secret.
  - Writers, times, namespace names, sizes and verdicts stay public.
  - Replicas no longer serve the ciphertext of any namespace as files
    (/trail/tile/body). An audit of a copy made over HTTP can then not check
    proofs and sums; \`cipherlog audit verify\` on a node's own trail still can.
`

const aboutOwnMachine = `
With a JavaScript or TypeScript file as --machine, the command runs that module,
and grants its operations to your client. Restart every node with the module in
CIPHERLOG_MACHINES_DIR first, because a follower that lacks it stops. The
namespace keeps exactly this file permanently.
`

const aboutOrdered = `
With --ordered, names are stored in plaintext and in order, so that
\`cipherlog list\` finds a range or prefix without reading all names. Anyone who
can read the log can then read every name, permanently: hosts, auditors and
holders of backups. Values stay encrypted. Names have at most 512 bytes. The
choice is permanent.
`

const aboutKeep = `
Retention (--keep) lets replicas drop old content in the background. With 30d,
they drop a value 30 days after its replacement, deletion or expiry, and a
record of a log 30 days after its write. With newest, they keep only the newest
value of each name. Command headers and signatures stay, so the log can still
be audited. Copies such as older backups are not affected.
\`cipherlog namespaces keep\` changes the retention later. Before you shorten it
for a replicated machine, run an instance that has the option snapshots.
`

/** Parses a retention: a duration, `newest` or `all`. Returns undefined for `all`. */
function keepMsOf(text: string): number | undefined {
  if (text === 'all') return undefined
  return text === 'newest' ? 0 : parseYears(text, keepMsMax)
}

export function addNamespaces(program: CliCommand): void {
  const namespaces = program.command('namespaces').description('create and list namespaces')
  namespaces
    .command('create')
    .description('create a namespace, which cannot be deleted later')
    .argument('<name>', 'such as orders or eu/revenue; servers see it')
    .requiredOption(
      '--machine <machine>',
      `the type of the namespace: ${machines.join(', ')}, or the file of your own state machine`,
    )
    .option('--if-not-exists', 'also succeed if the namespace exists with the same definition')
    .option('--keyset <id>', 'the keyset that encrypts it, or `new` to create one', 'new')
    .option('--yes', `${opensMoreHelp}, and do not ask about --permanent`)
    .option(
      '--circuit <id>',
      'counter: range-32 (default), range-16, or for Groth16 sealed-amount-32, sealed-amount-16; kv: a rule from `cipherlog circuits`',
    )
    .option('--length <n>', 'vector: the number of elements', integer(1, 8192))
    .option('--max-abs <n>', 'vector: the largest absolute value of an element', bound)
    .option('--max-count <n>', 'vector: the number of additions after which the key must be rotated', bound)
    .option(
      '--read <who>',
      'who may fetch the ciphertext: public, or granted (you, and clients with a `read` grant); default: public, unless --permanent',
    )
    .option(
      '--parameter <n>',
      'kv with --circuit: a public number for the rule, such as a limit; default: 0',
      integer(0, 10 ** 15 - 1),
    )
    .option('--ordered', 'kv: store names in plaintext and in order; servers see them')
    .option('--no-isolation', 'run your own machine with all rights of the nodes, and without a budget')
    .option('--no-delete', 'kv: values cannot be deleted or expire, so a name never begins anew under its rule')
    .option('--keep <time>', 'kv, log: how long old content is kept: a duration such as 30d, newest, or all', 'all')
    .option('--permanent <time>', 'log: the term, such as 25y, in which the replicas refuse to erase or drop an event')
    .addHelpText('after', aboutGranted + aboutOrdered + aboutKeep + aboutOwnMachine)
    .handle(create)

  namespaces
    .command('keep')
    .description('set how long a namespace keeps old content')
    .argument('<name>', 'the namespace')
    .argument('<time>', 'how long old content is kept: a duration such as 30d, newest, or all')
    .option('--yes', 'do not ask before a shorter retention drops old content')
    .addHelpText('after', aboutKeep)
    .handle(async (context, name: string, time: string, { yes }: { readonly yes?: true }) => {
      const keepMs = keepMsOf(time)
      const { before, number, leaf } = await withOperator(context, async (operator, { view }) => {
        const existing = await view.find(({ registry }) => registry.namespace(name))
        if (existing !== undefined && yes !== true) await confirmShorter(context, existing, keepMs)
        return { before: existing, ...(await operator.setRetention(name, keepMs)) }
      })
      const kept = keptText(before?.machine, { keepMs })
      context.output.result({ name, keepMs, number, leaf }, `${name} keeps ${kept} from now on.`)
    })

  namespaces
    .command('extend')
    .description('lengthen the term of a permanent log, for all of its events')
    .argument('<name>', 'the permanent log')
    .argument('<time>', 'the new term, such as 30y, which can never be shortened')
    .option('--yes', 'do not ask for confirmation')
    .handle(async (context, name: string, time: string, { yes }: { readonly yes?: true }) => {
      const permanentMs = parseYears(time, permanentMsMax)
      if (yes !== true) await confirmTerm(context, name, permanentMs)
      const { number, leaf } = await withOperator(context, (operator) => operator.extendPermanence(name, permanentMs))
      const text = `Each event of ${name} is now permanent for ${spellDuration(permanentMs)}.`
      context.output.result({ name, permanentMs, number, leaf }, text)
    })

  namespaces
    .command('list')
    .description('list all namespaces')
    .onClosedPipe('stop')
    .handle(async (context) => {
      const registry = await withAnonymousClient(context, ({ view }) => Promise.resolve(view.current.registry))
      const list = registry.namespaces()
      const rows = list.map(({ name, machine, suite, keyset, readPolicy, retention, permanentMs }) => [
        shownName(name, registry),
        shownMachine({ name, machine }),
        suiteNames[suite as Suite],
        toHex(keyset),
        readPolicy === readPolicies.public ? 'public' : 'granted',
        keptText(machine, retention) + (permanentMs ? `, permanent for ${formatDuration(permanentMs)}` : ''),
      ])
      context.output.result(
        {
          namespaces: list.map((namespace) => ({
            ...namespace,
            suite: suiteNames[namespace.suite as Suite],
            statistics: declaredNameOf(namespace),
          })),
        },
        table(['namespace', 'machine', 'suite', 'keyset', 'ciphertext', 'keeps'], rows),
      )
    })
}

/** @throws UsageError if the retention gets shorter, unless the user agrees. */
async function confirmShorter(
  context: Context,
  { name, machine, retention }: NamespaceDefinition,
  keepMs = Infinity,
): Promise<void> {
  if (keepMs >= (retention?.keepMs ?? Infinity)) return
  const [before, after] = [retention, { keepMs }].map((each) => keptText(machine, each, spellDuration))
  const ofMachines =
    machine === 'log' ? ' If an application replicates a machine there, start an instance with snapshots first.' : ''
  const loss = `${name} keeps ${before}, and would keep ${after}. Older content is dropped permanently.${ofMachines}`
  if (await confirm(context, `${loss} Shorten the retention?`)) return
  throw new UsageError(`${loss} Nothing was changed. To shorten the retention without a question, add --yes.`)
}

/** @throws UsageError unless the user agrees. */
async function confirmTerm(context: Context, name: string, permanentMs: number): Promise<void> {
  const term = (await import('@cipherlog/registry')).describeTerm(name, permanentMs, Date.now())
  if (!(await confirm(context, `${term} Continue?`)))
    throw new UsageError(`${term} Nothing was changed. To set the term without a question, add --yes.`)
}

async function create(context: Context, name: string, options: CreateOptions): Promise<void> {
  requireName(name)
  const { machine, own } = await machineOf(options.machine)
  const keepMs = keepMsOf(options.keep ?? 'all')
  const permanentMs = options.permanent === undefined ? undefined : parseYears(options.permanent, permanentMsMax)
  const { read = permanentMs === undefined ? 'public' : 'granted' } = options
  const parts = {
    ...partsFor(machine, options),
    readPolicy: readPolicies[oneOf(read, ['public', 'granted'], 'read policy')],
    ...ruleOf(machine, options),
    ...(options.ordered === undefined ? {} : { ordered: true }),
    ...(options.delete === false ? { noDelete: true } : {}),
    ...(keepMs === undefined ? {} : { retention: { keepMs } }),
    ...(permanentMs === undefined ? {} : { permanentMs }),
  }
  if (options.ordered === true && machine !== 'kv') throw new UsageError('--ordered is for --machine kv.')
  if (options.delete === false && machine !== 'kv') throw new UsageError('--no-delete is for --machine kv.')
  if (options.circuit !== undefined && machine !== 'counter' && parts.circuit === undefined) {
    context.output.warn(`--circuit has no effect, because ${options.circuit} is for counters.`)
  }
  if (options.isolation === false && own === undefined)
    context.output.warn('--no-isolation has no effect on a built-in machine.')
  const keyset = options.keyset === 'new' ? undefined : id(options.keyset, 'keyset')
  if (keepMs !== undefined) requireValidRetention(machine, keepMs)
  const runs = (isolated: boolean | undefined) =>
    own === undefined
      ? { machine }
      : { machine: own.name, application: { version: own.version, code: own.code, isolated } }
  const wanted = {
    name,
    keyset,
    circuit: machine === 'counter' ? options.circuit : undefined,
    ...runs(options.isolation === false ? false : undefined),
    ...parts,
  }
  const created = await changeAccess(context, async (operator, log) => {
    const access = await import('@cipherlog/operator/access')
    const { checkNewNamespace, requireFreeName, requireRulesForNamespace, takeBackKey } = access
    requireFreeName(log.view.current.registry, wanted)
    if (options.ifNotExists) await endIfExists(context, log, operator, wanted)
    else requireCreatable(log, name)
    await requireRulesForNamespace(log.view, wanted)
    // The log would refuse a wrong term too, but keep the new keyset.
    if (permanentMs !== undefined) await checkNewNamespace(log, wanted)
    if (permanentMs !== undefined && options.yes !== true) await confirmTerm(context, name, permanentMs)
    const circuit = machine === 'counter' ? await circuitOfCounter(log, options.circuit) : undefined
    if (machine === 'kv') await requireRule(log, parts)
    const isolated = own && isolationOf(own, options.isolation !== false)
    const { members, ...chosen } = await chooseKeyset(log, operator, { name, machine, keyset, vector: parts.vector })
    const definition = { name, ...runs(isolated), ...chosen, ...(circuit === undefined ? {} : { circuit }), ...parts }
    await grantToOwnClient(log, operator, name, [
      ...(parts.readPolicy === readPolicies.granted ? ['read'] : []),
      ...(own === undefined ? [] : ['envelope', ...own.operations]),
    ])
    const { number, leaf } = await withConsent(context, options.yes, (force) =>
      operator.createNamespace(definition, { force }),
    ).catch(async (error: unknown) => {
      // Another instance of the same deployment may have been faster.
      if (options.ifNotExists && errorCode(error) === 'ERR_REGISTRY_ID_USED')
        await endIfExists(context, log, operator, wanted)
      throw error
    })
    await takeBackKey(operator, log, definition, members)
    return { ...definition, number, leaf }
  })
  context.output.result(
    { ...created, suite: suiteNames[created.suite], created: true },
    `Created ${name}, a ${created.machine} of suite ${suiteNames[created.suite]}, keyset ${toHex(created.keyset)}.`,
  )
  if (machine === 'kv' && created.circuit !== undefined && options.delete !== false) {
    context.output.note(
      `A client that may delete in ${name} can let a name begin anew under its rule. Grant only put and read, or use a namespace with --no-delete.`,
    )
  }
  if (options.ordered === true) {
    context.output.note(
      'Servers see every name in this namespace, and keep the names permanently. Values are encrypted.',
    )
  }
}

/** Ends the command if the namespace exists: with success if it has this definition. No signing request is needed then. */
async function endIfExists(
  { output }: Context,
  { view }: Cipherlog,
  operator: Operator,
  wanted: WantedNamespace,
): Promise<void> {
  const existing = await view.find(({ registry }) => registry.namespace(wanted.name))
  if (existing === undefined) return
  await operator.ensureNamespace(wanted)
  output.result(
    { ...existing, suite: suiteNames[existing.suite as Suite], created: false },
    `${wanted.name} exists with this definition, so nothing was changed.`,
  )
  throw new CommandEnded()
}

function isolationOf({ runners }: LoadedMachine, isWanted: boolean): boolean {
  if (!isWanted || runners?.problem === undefined) return isWanted
  throw new UsageError(
    `${runners.problem.message.replace(/\.?$/, '.')} If it is deterministic and needs Node, add --no-isolation.`,
  )
}

/** Parses `--machine`: the name of a built-in machine, or the file of an application's own. */
async function machineOf(text: string): Promise<{ machine: Machine; own?: LoadedMachine }> {
  const machine = machines.find((each) => each === text)
  if (machine !== undefined) return { machine }
  if (text === 'statistics')
    throw new UsageError(
      'Statistics need their measures. Declare them in a schema, and create them with `cipherlog apply FILE`.',
    )
  if (!/\.m?[jt]s$/.test(text)) {
    throw new UsageError(
      `${JSON.stringify(text)} is not a machine; choose one of ${machines.join(', ')}, or give the file of your own, such as machines/queue.ts.`,
    )
  }
  const { loadMachine } = await import('@cipherlog/server')
  return { machine: 'application', own: await loadMachine(text) }
}

/** The log would refuse these too, but only after a keyset was created for the namespace, and keysets are permanent. */
function requireValidRetention(machine: Machine, keepMs: number): void {
  if (machine !== 'kv' && machine !== 'log') throw new UsageError('--keep is for --machine kv and log.')
  if (machine === 'log' && keepMs === 0) {
    throw new UsageError(
      '--keep newest is for a kv, because the records of a log have no names. Keep them for a time, such as 30d.',
    )
  }
}

export function keptText(machine: string | undefined, { keepMs }: Retention = {}, format = formatDuration): string {
  if (keepMs === undefined) return 'everything'
  if (machine === 'log') return `records for ${format(keepMs)}`
  return keepMs === 0 ? 'newest values' : `newest values, and others for ${format(keepMs)}`
}

/**
 * Runs before the namespace is created, so that somebody can use it. Clients that an older version added lack the grant
 * `read`, and the default grants lack the operations of an application's machine.
 */
async function grantToOwnClient(
  { identity, view }: Cipherlog,
  operator: Operator,
  name: string,
  needed: readonly string[],
): Promise<void> {
  const { registry, batchRecord } = view.current
  const own = identity && registry.client(identity.client)
  if (own === undefined || own.revoked !== undefined) return
  const operations = needed.filter((op) => registry.grantFor(own.id, name, op, batchRecord.logTime) === undefined)
  if (operations.length === 0) return
  const grants = [...own.grants]
  while (operations.length > 0) grants.push({ namespaces: name, operations: operations.splice(0, grantOperationsMax) })
  await operator.submit({ type: 'setGrants', client: own.id, grants })
}

function partsFor(machine: Machine, options: CreateOptions): Pick<NamespaceDefinition, 'vector'> {
  const { length, maxAbs, maxCount } = options
  if (machine !== 'vector') {
    if ((length ?? maxAbs ?? maxCount) !== undefined) {
      throw new UsageError('--length, --max-abs and --max-count are for --machine vector.')
    }
    return {}
  }
  if (length === undefined || maxAbs === undefined || maxCount === undefined) {
    throw new UsageError('A vector needs --length, --max-abs and --max-count, so that no sum can overflow.')
  }
  return { vector: { length, maxAbs, maxCount } }
}

/**
 * The rule of a `kv` namespace, if the options give one. Released scripts may pass a circuit of counters for every machine,
 * which only gets a warning. Any other id must be registered, or a mistyped one would leave the namespace without a rule forever.
 */
function ruleOf(
  machine: Machine,
  { circuit, parameter }: CreateOptions,
): Pick<NamespaceDefinition, 'circuit' | 'parameter'> {
  const isRule = machine === 'kv' && circuit !== undefined && !/^sealed-amount-(?:16|32)$/.test(circuit)
  if (isRule) return parameter === undefined ? { circuit } : { circuit, parameter }
  if (machine !== 'counter' && circuit !== undefined && !/^(?:sealed-amount|range)-(?:16|32)$/.test(circuit)) {
    throw new UsageError(
      'Only --machine kv can have a rule in --circuit. Choose that machine, or leave the option out.',
    )
  }
  if (parameter !== undefined) throw new UsageError('--parameter is for --machine kv with a rule in --circuit.')
  return {}
}

/** The log would refuse an unknown rule too, but only after a keyset was created for the namespace. */
async function requireRule(
  { view }: Cipherlog,
  rule: Pick<NamespaceDefinition, 'circuit' | 'parameter'>,
): Promise<void> {
  const { checkRuleOfNamespace } = await import('@cipherlog/registry')
  // Another operator may have registered the circuit a moment ago.
  if (rule.circuit !== undefined)
    await view.find(({ registry }) => registry.circuits.find(({ id }) => id === rule.circuit))
  checkRuleOfNamespace(view.current.registry, { machine: 'kv', ...rule })
}

function requireName(name: string): void {
  try {
    encode(namespaceName, name)
  } catch {
    throw new UsageError(
      `${JSON.stringify(name)} cannot name a namespace; write it like orders or eu/revenue: a-z, 0-9, dot, dash and underscore, at most 128 characters.`,
    )
  }
}

/** The log would refuse this too, but only after a keyset was created for the namespace, and keysets are permanent. */
function requireCreatable({ view }: Cipherlog, name: string): void {
  if (view.current.registry.namespace(name) !== undefined) {
    throw new CipherlogError(
      'ERR_REGISTRY_ID_USED',
      `The namespace ${name} exists; choose another name, or add --if-not-exists to accept the same definition.`,
    )
  }
}

/** The given circuit or the default. It is checked here for the same reason. */
async function circuitOfCounter({ view }: Cipherlog, given: string | undefined): Promise<string> {
  const { acceptsRangeCircuit, rangeCircuits } = await import('@cipherlog/registry')
  const { registry } = view.current
  const withoutKeys = rangeCircuits.filter((each) => acceptsRangeCircuit(registry, each))
  const accepted = [...withoutKeys, ...registry.circuits.flatMap((each) => (each.rule === undefined ? [each.id] : []))]
  const circuit = given ?? rangeCircuits[0]!
  if (accepted.includes(circuit)) return circuit
  throw new CipherlogError(
    'ERR_REGISTRY_UNKNOWN',
    `The cluster accepts no circuit ${circuit}; it has ${accepted.join(', ')}.${circuit.startsWith('sealed-amount-') ? ' Groth16 needs the keys of `cipherlog ceremony`, or for a trial a cluster that was created with --mode development.' : ''}`,
  )
}

/** The named keyset, whose suite decides, or a new one with this keyring as its reader. */
async function chooseKeyset(
  log: Cipherlog,
  operator: Operator,
  {
    name,
    machine,
    keyset,
    vector,
  }: { name: string; machine: Machine; keyset: Uint8Array | undefined; vector: NamespaceDefinition['vector'] },
): Promise<{ keyset: Uint8Array; suite: Suite; members: readonly KeysetMember[] }> {
  if (keyset === undefined) {
    const suite = suiteOfMachine[machine]
    const { checkVector } = await import('@cipherlog/registry')
    // The log would refuse the namespace but keep the keyset.
    checkVector(suite, vector)
    const members = (await import('@cipherlog/operator/access')).otherReadersFor(log, name, suite)
    return { keyset: (await operator.createKeyset({ suite, readers: [log.keyring], members })).keyset, suite, members }
  }
  const entry = log.view.current.registry.keyset(keyset)
  if (entry === undefined) {
    throw new CipherlogError(
      'ERR_REGISTRY_UNKNOWN',
      `There is no keyset ${toHex(keyset)}; \`cipherlog keys list\` shows all.`,
    )
  }
  return { keyset, suite: entry.suite, members: [] }
}
