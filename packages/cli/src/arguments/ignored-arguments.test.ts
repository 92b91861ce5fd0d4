import { mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { byForm } from '@cipherlog/testkit/long-form'
import type { Command } from 'commander'
import { afterAll, describe, expect, test } from 'vitest'
import { createProgram, run } from '../program.ts'
import { testIo } from '../streams.fixture.ts'
import { argumentRules, draftingCommands, harmlessCommands } from './argument-rules.ts'

const folder = await mkdtemp(join(tmpdir(), 'cipherlog-ignored-'))
afterAll(() => rm(folder, { recursive: true }))

/** There is no cluster, so a command that accepts its arguments fails at its first file, or for want of a confirmation. */
async function attempt(line: string) {
  const io = testIo({ CIPHERLOG_DIR: join(folder, 'none') })
  const words = line.split(' ').filter((word) => word !== '')
  const code = await run(
    words.map((word) => word.replace('~', `${folder}/`)),
    io,
  )
  const err = io.err()
  const isAccepted = code !== 2 || /without a question, add --yes|has no node|no trail that can be read/.test(err)
  expect(code, err).not.toBe(70)
  return { code, err, outcome: !isAccepted ? 'refused' : err.includes('Warning:') ? 'warned' : 'used' }
}

const program = createProgram(testIo())
const commandAt = (path: string): Command =>
  path.split(' ').reduce<Command>((parent, name) => parent.commands.find((each) => each.name() === name)!, program)

interface Row {
  /** The arguments that every line has. */
  readonly always?: string
  /** A sample of each other option and argument. */
  readonly parts: readonly string[]
  /** Is added to a pair that has none of `forms`. */
  readonly defaultForm?: string
  readonly forms?: readonly string[]
  /** Patterns for the pairs, in the order of `parts`. In every other pair, both parts have an effect. */
  readonly refused?: readonly RegExp[]
  readonly warned?: readonly RegExp[]
}

const [peer, key] = ['ab'.repeat(16), 'cd'.repeat(32)]
const request = '--request ~request'
const joinLine = (text: string): string => `cipherlog-request:${text}1cipherlog-request:${text}2`

/** The commands that erase, drop, revoke or restore. */
const rows: Readonly<Record<string, Row>> = {
  erase: {
    parts: [
      'staff',
      'staff eve',
      '--subject eve',
      '--list ~list',
      '--export ~list',
      '--status 3.0',
      '--whole-partition south --namespaces staff',
      '--dry-run',
      '--partition north',
      '--without-partition',
      '--from ~backup',
      '--allow-empty',
      '--timeout 1s',
      '--yes',
      request,
    ],
    forms: ['staff', '--subject', '--list', '--export', '--status', '--whole'],
    defaultForm: 'staff eve',
    refused: [
      /^staff$|^staff (?!eve|--status)/,
      /(eve|~list) --(subject|list|export|status)/,
      /^--(subject|list|export) .*--partition/,
      /^--(subject|list|export|status|whole).*--without-partition|--partition north --without-partition/,
      /^(?!--export).*--from/,
      / --whole|^--whole.* --partition/,
      /^(?!--whole).*--dry-run/,
      /--request/,
    ],
    warned: [
      /^staff --status/,
      /--status .*--(partition|yes)/,
      /--export .*--(timeout|yes)/,
      /^--(subject|list|export|status) .*--allow-empty/,
    ],
  },
  delete: {
    always: 'staff eve',
    parts: [
      '--partition north',
      '--without-partition',
      '--subject eve',
      '--by staff-7',
      '--reason left',
      '--if-position 3.0',
      '--idempotency-key k',
      '--receipt ~r',
      request,
    ],
    refused: [/--request/, /--partition north --without-partition/],
  },
  'namespaces keep': { always: 'staff 1d', parts: ['--yes', request] },
  'indexes drop': { always: 'staff email', parts: [request] },
  'clients revoke': {
    always: 'eve --reason left',
    parts: ['--keep-keys', '--yes', request],
    refused: [/--keep-keys.*--yes/],
  },
  'clients replace': {
    always: 'eve --stolen',
    parts: [
      '--reason lost',
      '--out ~s',
      '--since 1d',
      '--keep bob',
      '--yes',
      '--new-passphrase-file ~p',
      '--finish',
      request,
    ],
    refused: [/--finish/],
  },
  'clients grant': { always: 'eve --grant staff', parts: ['--add', '--read', '--keep-keys', '--yes', request] },
  'keys rotate': {
    always: 'staff',
    parts: ['--grace 0s', '--without eve', '--destroyable', '--recoverable', request],
    refused: [/--destroyable.*--recoverable/],
  },
  'keys revoke': { always: 'staff 1 --reason leaked', parts: [request] },
  'keys retire': { always: 'staff 1', parts: ['--undo', '--yes', request], warned: [/--undo.*--yes/] },
  'keys destroy': { always: 'staff 1', parts: ['--yes', request] },
  'operators change': {
    always: `--remove ${key}`,
    parts: [
      '--recovery-key k',
      '--recovery-threshold 1',
      '--recovery-delay 1d',
      '--add k',
      '--threshold 1',
      '--keep-kit',
      request,
    ],
    refused: [/^--recovery-(threshold|delay)/],
  },
  'operators recover': { always: `--remove ${key}`, parts: ['--add k', '--threshold 1', request] },
  'cluster remove': { always: peer, parts: ['--force', request], refused: [/--request/] },
  'cluster replace': {
    always: peer,
    parts: [
      '--host 127.0.0.1',
      '--member ~m --peers-address 127.0.0.1:1 --api https://127.0.0.1:2',
      '--peers-address 127.0.0.1:1',
      '--api https://127.0.0.1:2',
      '--base-port 7000',
      '--backup ~backup',
      '--force',
      request,
    ],
    refused: [/^(?!--member).*--(peers-address|api)/, /^(?!--host).*--base-port/, /--request/],
    warned: [/--backup/],
  },
  'cluster nodes retire': { always: peer, parts: ['--yes', request] },
  'cluster groups move': { always: `ab --from ${peer}`, parts: ['--to 2', '--force', request], refused: [/--request/] },
  'kubernetes shrink': { always: '3', parts: ['--yes', request], refused: [/--request/] },
  restore: {
    always: '~backup',
    parts: [
      '--hosts 127.0.0.1',
      '--base-port 7000',
      '--nodes 1',
      '--identity ~id',
      '--erasures ~list',
      '--skip-revocations',
      '--generation 5',
      '--allow-running',
      '--trust-clock',
      '--yes',
      '--until 2h',
      '--dry-run',
      '--fast',
      '--settle',
      '--force',
      request,
    ],
    refused: [/^--base-port/, /--request/],
  },
  'cluster groups restore': {
    always: 'ab',
    parts: ['--from 1', '--backup ~backup', '--to 2', '--erasures ~list', '--yes', request],
    forms: ['--from', '--backup', '--to'],
    defaultForm: '--from 1',
    refused: [/--from .*--(backup|to)/, /^--backup(?!.*--to)/, /^--to/],
  },
  'kit recover': { always: '~kit', parts: ['--kit-passphrase-file ~p', request], refused: [/--request/] },
  'backup test': {
    always: '~backup',
    parts: [
      '--identity ~id',
      '--scratch ~scratch',
      '--accept-loss log#1.0',
      '--node 1',
      '--keep 2',
      '--store ~s',
      '--encrypt-to age1',
      '--older ~o',
      '--force',
      '--published',
      '--follow',
      '--history 1d',
      '--once',
      request,
    ],
    refused: [/--(node|keep|store|encrypt-to|older|force|published|follow|history|once|request)/],
  },
}

describe.each(Object.entries(rows))('cipherlog %s', (path, row) => {
  const { always = '', parts, forms = [], defaultForm = '', refused = [], warned = [] } = row

  test('has all its options in the table', () => {
    const { options, parent } = commandAt(path)
    const flags = [...options, ...(parent === program ? [] : parent!.options)].map(({ long }) => long)
    expect([always, ...parts].join(' ').split(' ')).toEqual(expect.arrayContaining([...flags, '--request']))
  })

  test('uses, refuses or warns of each option and each pair, as the table says', async () => {
    const pairs = parts.flatMap((first, i) => [first, ...parts.slice(i + 1).map((second) => `${first} ${second}`)])
    // The short form has each option alone, and a third of the pairs.
    for (const pair of pairs.filter((each, i) => parts.includes(each) || i % byForm(3, 1) === 0)) {
      const matches = (pattern: RegExp): boolean => pattern.test(pair)
      const form = forms.some((each) => pair.includes(each)) ? '' : defaultForm
      const { outcome, err } = await attempt(`${path} ${always} ${form} ${pair}`)
      expect
        .soft(outcome, `${pair}: ${err}`)
        .toBe(refused.some(matches) ? 'refused' : warned.some(matches) ? 'warned' : 'used')
    }
    expect(await readdir(folder)).toEqual([])
  })
})

test.each([
  ...[
    'namespaces keep staff',
    'namespaces create staff --machine kv --keep',
    'backup ~a --follow --history',
    'keys rotation-policy staff --rotate-after',
    'keys rotation-policy staff --end-after',
    `operators change --recovery-key ${key} --recovery-delay`,
  ].map((line) => [`${line} 6m`, 'Write 360s for minutes, or 180d for months']),
  ['import sales ~file --amount-field cents --idempotency-key=', 'empty'],
  ['export visits --without-partition', '--tag'],
  ['erase --whole-partition north --yes', '--namespaces'],
  ['erase --whole-partition= --namespaces staff --yes', 'empty'],
  ['erase staff eve --namespaces staff --yes', '--whole-partition'],
  ['erase --namespaces staff --yes --whole-partition --dry-run', '--whole-partition lacks its value'],
  ['erase --yes --subject --timeout=5s', '--subject lacks its value'],
  ['erase --yes --subject --help', '--subject lacks its value'],
  ['erase --subject --json --yes', '--subject lacks its value'],
  ['put staff eve 1 --subject --if-absent', '--subject lacks its value'],
  ['restore ~backup --passphrase-file --dry-run', '--passphrase-file lacks its value'],
  ['erase --subject eve --subject bob --yes', '--subject is given 2 times'],
  ['keys rotate staff --without eve --without=bob', '--without is given 2 times'],
  ['down --node 1 --node 2', '--node is given 2 times'],
  ['circuits build ~rule --fields a:u8 --fields b:u8', '--fields is given 2 times'],
  ['audit export ~file ~trail --events-only', 'TRAIL has no effect with --events-only'],
  ...[
    '--earlier ~a',
    '--verify-certificate',
    '--older ~a',
    '--group ~a',
    '--archived',
    '--machines-dir ~a',
    '--accept-unreadable',
  ].map((option) => [
    `audit export ~file --events-only ${option}`,
    `${option.split(' ')[0]} has no effect without TRAIL`,
  ]),
  ['export', "'namespace' is missing"],
  ['export events --subject ada', 'NAMESPACE has no effect with --subject'],
  ['export people --name ada --until 1h', '--until has no effect with --name'],
  ['export people --withhold 3.0', '--withhold has no effect without'],
  ['audit export ~file --events-only --writer-key ab', '64 lowercase hex digits'],
  ['audit export ~file ~trail --since 2h --since 1h', '--since is given 2 times'],
  [`operators submit ~signed ${request}`, 'does not work with --request'],
  [`cluster nodes demote 2 ${request}`, 'does not work with --request'],
  [`backup ~backup ${request}`, 'does not work with --request'],
  ['apply ~schema --check --before', '--before has no effect with --check'],
  ['apply ~schema --before --after', '--after has no effect with --before'],
  ['apply ~schema --no-data', '--no-data has no effect without --before'],
  ['apply ~schema --out ~secret', '--out has no effect without --secret'],
  ['backup ~backup --history 1d', '--history has no effect without --follow'],
  ['backup ~backup --follow --encrypt-to age1', '--encrypt-to has no effect'],
  ['backup open ~backup ~plain --identity ~id --encrypt-to age1', '--encrypt-to has no effect'],
  ['cluster add --api https://127.0.0.1:2', '--api has no effect without --member'],
  ['resume ~write --look-up --receipt ~r', '--receipt has no effect'],
  ['namespaces create events --machine log --circuit stock', 'Only --machine kv'],
  ['clients add eve --label bob --out ~eve', 'a name or --label'],
  [`clients add eve ${joinLine('A')} ${joinLine('B')}`, 'Give one request'],
  ['clients add --secret --grant staff --new-passphrase-file ~p', 'not encrypted'],
  [`ceremony begin ~c --name eve --trust-powers ${key}${key}`, 'without --powers-of-tau'],
  ['log --since 2031-03-04 --until 2031-03-04', 'holds no time'],
  ['log --since 1h --until 1h', 'holds no time'],
  ['watch --since 1h --until 2h', 'holds no time'],
])('%s is refused', async (line, says) => {
  expect(await attempt(line)).toMatchObject({ code: 2, err: expect.stringContaining(says) as string })
})

test.each([
  [`keys list ${request}`, '--request'],
  [`cluster rules ${request}`, '--request'],
  ['status --dir ~a --dir ~b', '--dir'],
  ['down --passphrase-file ~p', '--passphrase-file'],
  ['get staff eve --at 3.0 --early', '--early'],
  ['add latency [1] --hide-sign', '--hide-sign'],
  ['import staff ~file --key-field id --idempotency-key march', '--idempotency-key'],
  ['namespaces create events --machine log --circuit range-32', '--circuit'],
  ['namespaces create events --machine log --no-isolation', '--no-isolation'],
  ['audit watch --once --every 1s', '--every'],
])('%s warns of %s', async (line, flag) => {
  expect(await attempt(line)).toMatchObject({
    outcome: 'warned',
    err: expect.stringContaining(`Warning: ${flag} `) as string,
  })
})

test.each([
  'erase --subject eve --subject eve --yes --yes',
  'erase --subject=--dry-run --yes',
  'erase --subject --eve --yes',
  'put staff --subject eve -- --subject --if-absent',
  'erase --status 3.0 --status 4.0',
  'append events 1 --tag a=1 --tag b=2',
  'clients grant eve --grant staff --grant events',
  'import staff ~file --key-field a,b --key-field c',
  'log --since 2031-03-04 --until 2031-03-05',
  'log --since 1h --until 3.0',
  'log --since 2031-03-04T10:00 --until 2031-03-04T10:00',
  'backup test --node 1',
  'export events --self-contained --accept-loss 3.0',
  `audit export ~file --events-only --writer-key ${key} --writer-key ${peer}${peer}`,
  `clients add eve ${joinLine('A')}`,
])('%s is accepted', async (line) => {
  expect(await attempt(line)).toMatchObject({ outcome: 'used' })
})

test('with --json, a warning that follows the last result goes to standard error', async () => {
  const { code, err } = await attempt('down --json --passphrase-file ~p')
  expect([code, JSON.parse(err)]).toEqual([0, { warnings: [expect.stringContaining('--passphrase-file')] }])
})

test('the rules name only commands, options and arguments that exist', () => {
  for (const path of [...draftingCommands, ...harmlessCommands]) expect(commandAt(path), path).toBeDefined()
  for (const [path, rules] of Object.entries(argumentRules)) {
    const { options, parent, registeredArguments } = commandAt(path)
    const known = [
      ...[...options, ...parent!.options, ...program.options].map(({ long }) => long),
      ...registeredArguments.map((each) => each.name().toUpperCase()),
    ]
    expect(known).toEqual(
      expect.arrayContaining(rules.flatMap(({ advice: _, ...names }) => Object.values(names).flat())),
    )
  }
})
