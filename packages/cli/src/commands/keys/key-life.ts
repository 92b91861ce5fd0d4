/** `cipherlog keys rules`, `keys rotate-due`, `keys retire` and `keys destroy`: when a key is due to be replaced, and what becomes of old ones. */
import { setTimeout as sleep } from 'node:timers/promises'
import { toHex } from '@cipherlog/core'
import type { SetKeyRules } from '@cipherlog/format/key-rules'
import type { Command } from 'commander'
import { integer } from '../../arguments/arguments.ts'
import { confirm } from '../../terminal/confirm.ts'
import { contextOf, type Context, type Io } from '../../context.ts'
import { formatDuration, formatSize, parseDuration, parseSize } from '../../arguments/units.ts'
import { exitCodeOf, exitCodes, UsageError } from '../../exit-codes.ts'
import { withOperator, withReadOnlyLog } from '../../session.ts'

const aboutRules = `
A key is due as soon as one of the limits is reached. Servers cannot replace it, because only a reader can make the next one. So let
\`cipherlog keys rotate-due --watch\` run where an operator who is a reader has the keyring. \`cipherlog status\` warns when a key is due.

Each limit of --end-after… counts from the one of --rotate-after… with the same unit.
`

const aboutRetiring = `
Readers open nothing more with a retired version, and keep its secret. So you see who still needs it: reads fail with
ERR_KEY_MISSING, and \`--undo\` takes it back.
`

const aboutDestroying = `
A version that is still needed is not destroyed. Neither is one whose secret is on the log, sealed to each reader, as in every
keyset that somebody has joined: the readers' own keys open it for ever. It stays retired.

Backups from before \`keys rewrap\` need the old versions: what they hold cannot be read after a restore from one of them.
`

interface RulesOptions {
  readonly rotateAfter?: number
  readonly endAfter?: number
  readonly rotateAfterEntries?: number
  readonly endAfterEntries?: number
  readonly rotateAfterBytes?: number
  readonly endAfterBytes?: number
  readonly none?: boolean
}

const count = integer(1, Number.MAX_SAFE_INTEGER)
/** Between two looks at the keys. */
const lookMs = 60_000

export function addKeyLife(keys: Command, io: Io): void {
  addDestroy(keys, io)
  keys
    .command('rotation-policy')
    .alias('rules')
    .description('say when the key of a keyset is due to be replaced')
    .argument('<keyset>', 'as for `keys rotate`')
    .option('--rotate-after <duration>', 'age at which it is due, such as 90d', parseDuration)
    .option('--rotate-after-entries <count>', 'number of entries that are written under it', count)
    .option('--rotate-after-bytes <size>', 'size of what is written under it, such as 10GB', parseSize)
    .option(
      '--end-after <duration>',
      'time after that from which on it takes no more writes; else it goes on',
      parseDuration,
    )
    .option('--end-after-entries <count>', 'the same in further entries', count)
    .option('--end-after-bytes <size>', 'the same in further bytes', parseSize)
    .option('--none', 'no rules any more')
    .addHelpText('after', aboutRules)
    .action(async (text: string, options: RulesOptions, command: Command) => {
      const context = contextOf(command, io)
      const { none = false, rotateAfter: rotateAfterMs, endAfter: endAfterMs, ...byUse } = options
      const rules = {
        ...(rotateAfterMs === undefined ? {} : { rotateAfterMs }),
        ...(endAfterMs === undefined ? {} : { endAfterMs }),
        ...byUse,
      }
      if ((Object.keys(rules).length === 0) !== none) throw new UsageError('Give either --rotate-after… or --none.')
      const { keysetNamed } = await import('../../arguments/keysets.ts')
      const { keyset, event } = await withOperator(context, async (operator, { view }) => {
        const keyset = keysetNamed(view.current.registry, text)
        return { keyset, event: await operator.setKeyRules(keyset, rules) }
      })
      context.output.result({ keyset, ...rules, ...event }, rulesText(rules))
    })

  keys
    .command('rotate-due')
    .description('replace every key that is due by its rules')
    .option('--grace <duration>', 'how long commands under the old versions are still applied', '60s')
    .option('--watch', 'go on, and replace each key when it is due, until Ctrl-C')
    .action(async ({ grace, watch = false }: { grace: string; watch?: boolean }, command: Command) => {
      const context = contextOf(command, io)
      const graceMs = parseDuration(grace)
      await (watch ? rotateWhenDue(context, graceMs, io.stopSignal()) : rotateDue(context, graceMs))
    })

  keys
    .command('retire')
    .description('let readers open nothing more with an old version')
    .argument('<keyset>', 'as for `keys rotate`')
    .argument('<epoch>', 'number of the version', integer(1, 0xffff_ffff))
    .option('--undo', 'let them open with it again')
    .addHelpText('after', aboutRetiring)
    .action(async (text: string, keyEpoch: number, { undo = false }: { undo?: boolean }, command: Command) => {
      const context = contextOf(command, io)
      const { keysetNamed } = await import('../../arguments/keysets.ts')
      const { keyset, event } = await withOperator(context, async (operator, { view }) => {
        const keyset = keysetNamed(view.current.registry, text)
        return { keyset, event: await operator.retireKeyVersion(keyset, keyEpoch, undo ? 'decryptOnly' : 'retired') }
      })
      context.output.result(
        { keyset, keyEpoch, state: undo ? 'decrypt-only' : 'retired', ...event },
        undo
          ? `Readers open with version ${keyEpoch} again.`
          : `Version ${keyEpoch} is retired. If somebody still needs it: cipherlog keys retire ${text} ${keyEpoch} --undo`,
      )
    })
}

async function rotateDue(context: Context, graceMs: number): Promise<void> {
  const done = await withOperator(context, (operator, log) =>
    operator.rotateDueKeys({ readers: [log.keyring], graceMs }),
  )
  const lines = done.rotated.map(({ keyset, keyEpoch }) => `Version ${keyEpoch} of ${toHex(keyset)} is active.`)
  context.output.result(done, lines.length === 0 ? 'No key was replaced.' : lines.join('\n'))
  for (const { keyset } of done.left) {
    context.output.note(`${toHex(keyset)} is due, and has no reader here. Run this where one is.`)
  }
}

/** Looks without the lock of the folder, so that other commands can run there meanwhile. */
function rotateWhenDue(context: Context, graceMs: number, signal: AbortSignal): Promise<void> {
  return withReadOnlyLog(context, async (log) => {
    const { keyAges } = await import('@cipherlog/client/operator')
    /** Versions that are replaced, or cannot be from here. */
    const done = new Set<string>()
    const look = async (): Promise<void> => {
      const due = (await keyAges(log)).filter(({ isDue }) => isDue)
      const found = due.map(({ keyset, keyEpoch }) => `${toHex(keyset)} ${keyEpoch}`).filter((key) => !done.has(key))
      if (found.length === 0) return
      await rotateDue(context, graceMs)
      for (const key of found) done.add(key)
    }
    context.output.note('Each key is replaced when it is due, until Ctrl-C.')
    while (!signal.aborted) {
      try {
        await look()
      } catch (error) {
        if (exitCodeOf(error) !== exitCodes.unavailable) throw error
        context.output.note(`${(error as Error).message} The next look is in a minute.`)
      }
      await sleep(lookMs, undefined, { signal }).catch(() => undefined)
    }
  })
}

function addDestroy(keys: Command, io: Io): void {
  keys
    .command('destroy')
    .description('remove the secret of a retired version for ever, here and as a word to all readers')
    .argument('<keyset>', 'as for `keys rotate`')
    .argument('<epoch>', 'number of the version', integer(1, 0xffff_ffff))
    .option('--yes', 'without a question')
    .addHelpText('after', aboutDestroying)
    .action(async (text: string, keyEpoch: number, { yes = false }: { yes?: boolean }, command: Command) => {
      const context = contextOf(command, io)
      const { keysetNamed } = await import('../../arguments/keysets.ts')
      if (
        !yes &&
        !(await confirm(
          context,
          `Destroy version ${keyEpoch}? Nobody can take that back, and older backups may need it.`,
        ))
      ) {
        throw new UsageError('Nothing was destroyed. To do it without a question, add --yes.')
      }
      const { keyset, event } = await withOperator(context, async (operator, { view, keyring }) => {
        const keyset = keysetNamed(view.current.registry, text)
        return { keyset, event: await operator.destroyKeyVersion({ keyset, keyEpoch, readers: [keyring] }) }
      })
      context.output.result(
        { keyset, keyEpoch, state: 'destroyed', ...event },
        `Version ${keyEpoch} is destroyed, and its secret is not in this keyring any more. Have each other reader run this too, and delete copies of keyrings.`,
      )
    })
}

function rulesText(rules: Omit<SetKeyRules, 'keyset'>): string {
  const { rotateAfterMs, rotateAfterEntries, rotateAfterBytes, endAfterMs, endAfterEntries, endAfterBytes } = rules
  const limits = (ms?: number, entries?: number, bytes?: number): string =>
    [
      ...(ms === undefined ? [] : [formatDuration(ms)]),
      ...(entries === undefined ? [] : [`${entries} entries`]),
      ...(bytes === undefined ? [] : [formatSize(bytes)]),
    ].join(' or ')
  const due = limits(rotateAfterMs, rotateAfterEntries, rotateAfterBytes)
  if (due === '') return 'The key has no rules any more.'
  const end = limits(endAfterMs, endAfterEntries, endAfterBytes)
  return `Each version is due to be replaced after ${due}${end === '' ? '' : `, and takes no more writes ${end} later`}.`
}
