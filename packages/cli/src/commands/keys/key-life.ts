/**
 * `cipherlog keys rotation-policy | rotate-due | retire | destroy`: when keys are rotated, and how old versions end.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { exitCodeOf, exitCodes, UsageError } from '@cipherlog/common/exit-codes'
import { formatDuration, formatSize, parseDuration, parseLongDuration, parseSize } from '@cipherlog/common/units'
import { toHex } from '@cipherlog/core'
import type { SetKeyRules } from '@cipherlog/format/key-rules'
import { integer } from '../../arguments/arguments.ts'
import { confirm } from '../../session/confirm.ts'
import { CommandEnded, type CliCommand, type Context } from '../../session/context.ts'
import { withWorkLeft } from '../../session/key-changes.ts'
import { changeAccess, withReadOnlyLog } from '../../session/session.ts'
import { changeKeyset, keysetHelp } from './named-keyset.ts'
import { asStillActive, asUnknownVersion } from './version-errors.ts'

const aboutRules = `
A key is due for rotation as soon as it reaches one of the limits. Servers
cannot rotate it, because only a reader can create the next version. Run
\`cipherlog keys rotate-due --watch\` with the keyring of an operator who is also
a reader. \`cipherlog status\` warns when a key is due.

Each --end-after limit counts from the --rotate-after limit with the same unit.
`

const aboutRetiring = `
Readers stop decrypting with a retired version, but keep its secret. A version
that a value or a sum still needs is retired only with --yes, so first move its
data with \`keys rewrap\` or \`keys rekey\`. --undo reverses the retirement.
`

const aboutDestroying = `
A version that a value or a sum still needs is not destroyed. However, the
single amounts that were added to a counter under it become unreadable, and so
do earlier sums that need them.

The log holds the secret of each version, encrypted to its readers, whose own
keys can always decrypt it. So a version can be destroyed only if its keyset was
created or rotated with --destroyable, and had one reader and no recovery kit.
A version of a vector's key is not destroyed while a later one exists.

Backups from before \`keys rewrap\` need the old versions. After a restore from
such a backup, data under a destroyed version cannot be read.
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

export const graceHelp =
  'how long writes under an old version are still accepted; default: 60s, or 0s if a reader is left out'

const needsRequest =
  'Several operators must sign each rotation, so a timer cannot rotate alone. Run `cipherlog keys rotate-due --request FILE` when a key is due.'

const count = integer(1, Number.MAX_SAFE_INTEGER)
/** The interval between two checks of the keys. */
const checkIntervalMs = 60_000

export function addKeyLife(keys: CliCommand): void {
  addDestroy(keys)
  keys
    .command('rotation-policy')
    .description('set when a keyset is due for rotation')
    .argument('<keyset>', keysetHelp)
    .option('--rotate-after <duration>', 'rotate at this age, such as 90d', parseLongDuration)
    .option('--rotate-after-entries <count>', 'rotate after this many entries', count)
    .option('--rotate-after-bytes <size>', 'rotate after this much data, such as 10GB', parseSize)
    .option(
      '--end-after <duration>',
      'refuse writes once rotation is overdue by this time; default: never',
      parseLongDuration,
    )
    .option('--end-after-entries <count>', 'refuse writes once rotation is overdue by this many entries', count)
    .option('--end-after-bytes <size>', 'refuse writes once rotation is overdue by this much data', parseSize)
    .option('--none', 'remove the policy')
    .addHelpText('after', aboutRules)
    .handle(async (context, text: string, options: RulesOptions) => {
      const { none = false, rotateAfter: rotateAfterMs, endAfter: endAfterMs, ...byUse } = options
      const rules = {
        ...(rotateAfterMs === undefined ? {} : { rotateAfterMs }),
        ...(endAfterMs === undefined ? {} : { endAfterMs }),
        ...byUse,
      }
      if ((Object.keys(rules).length === 0) !== none) throw new UsageError('Give either --rotate-after… or --none.')
      const [keyset, event] = await changeKeyset(context, text, (operator, id, { view }) => {
        const { registry } = view.current
        if (!none && registry.operators.threshold > 1) context.output.note(needsRequest)
        return operator.setKeyRules(id, rules)
      })
      context.output.result({ keyset, ...rules, ...event }, rulesText(rules))
    })

  keys
    .command('rotate-due')
    .description('rotate every key that is due by its policy, a nearly full vector or an expired grant')
    .option('--grace <duration>', graceHelp, parseDuration)
    .option('--watch', 'keep running, and rotate each key when it is due, until Ctrl-C')
    .handle(async (context, { grace: graceMs, watch = false }: { grace?: number; watch?: boolean }) => {
      if (watch) return rotateWhenDue(context, graceMs, context.stopSignal())
      const { left } = await rotateDue(context, graceMs)
      if (left > 0) throw new CommandEnded(exitCodes.config)
    })

  keys
    .command('retire')
    .description('stop readers from decrypting with an old version')
    .argument('<keyset>', keysetHelp)
    .argument('<version>', 'the number of the key version', integer(1, 0xffff_ffff))
    .option('--undo', 'let readers decrypt with it again')
    .option('--yes', 'retire it even if values or sums become unreadable')
    .addHelpText('after', aboutRetiring)
    .handle(async (context, text: string, keyEpoch: number, { undo = false, yes }: { undo?: boolean; yes?: true }) => {
      const [keyset, { done: event, left }] = await changeKeyset(context, text, (operator, keyset, { view }) =>
        withWorkLeft(
          operator.retireKeyVersion(keyset, keyEpoch, undo ? 'decryptOnly' : 'retired', { force: yes }),
        ).catch((error: unknown) => {
          throw asUnknownVersion(error, view.current.registry.keyset(keyset)!, text, keyEpoch)
        }),
      )
      context.output.result(
        { keyset, keyEpoch, state: undo ? 'decrypt-only' : 'retired', ...event },
        undo
          ? `Readers open with version ${keyEpoch} again.`
          : `Version ${keyEpoch} is retired. If somebody still needs it: cipherlog keys retire ${text} ${keyEpoch} --undo`,
      )
      if (left !== undefined) throw left
    })
}

async function rotateDue(context: Context, graceMs: number | undefined): Promise<{ readonly left: number }> {
  const { canReplace, describeKeyset } = await import('@cipherlog/operator/kit')
  const { registry, keyring, ...done } = await changeAccess(context, async (operator, { keyring, view }) => ({
    ...(await operator.rotateDueKeys({ readers: [keyring], graceMs })),
    registry: view.current.registry,
    keyring,
  }))
  const lines = done.rotated.map(
    ({ keyset, keyEpoch }) => `Version ${keyEpoch} of ${describeKeyset(registry, keyset)} is active.`,
  )
  context.output.result(done, lines.length === 0 ? 'No key was replaced.' : lines.join('\n'))
  // The library has warned of the others.
  for (const { keyset } of done.left) {
    if (canReplace(registry.keyset(keyset)!, [keyring], registry.cluster)) continue
    context.output.warn(
      `Rotation is due for ${describeKeyset(registry, keyset)}, but this keyring is not one of its readers. Run this command with a reader's keyring.`,
    )
  }
  return { left: done.left.length }
}

/** Checks without locking the directory, so that other commands can run meanwhile. */
function rotateWhenDue(context: Context, graceMs: number | undefined, signal: AbortSignal): Promise<void> {
  return withReadOnlyLog(context, async (log) => {
    const { keyAges } = await import('@cipherlog/operator')
    /** Versions that were rotated, or that this keyring cannot rotate. A rekey that frees slices allows another attempt. */
    const done = new Set<string>()
    const check = async (): Promise<void> => {
      const due = (await keyAges(log)).filter(({ isDue }) => isDue)
      const found = due
        .map(({ keyset, keyEpoch, slicesLeft }) => `${toHex(keyset)} ${keyEpoch} ${slicesLeft}`)
        .filter((key) => !done.has(key))
      if (found.length === 0) return
      await rotateDue(context, graceMs)
      for (const key of found) done.add(key)
    }
    const { scheduleWarnings } = await import('@cipherlog/operator/kit')
    const { registry } = log.view.current
    const scheduled = registry.keysets().filter(({ rules }) => rules !== undefined)
    for (const warning of new Set(
      scheduled.flatMap(({ id }) => scheduleWarnings(registry, id)).map(({ message }) => message),
    ))
      context.output.warn(warning)
    context.output.note('Each key is replaced when it is due, until Ctrl-C.')
    while (!signal.aborted) {
      try {
        await check()
      } catch (error) {
        if (exitCodeOf(error) !== exitCodes.unavailable) throw error
        context.output.note(`${(error as Error).message} The next check is in a minute.`)
      }
      await sleep(checkIntervalMs, undefined, { signal }).catch(() => undefined)
    }
  })
}

function addDestroy(keys: CliCommand): void {
  keys
    .command('destroy')
    .description('delete a retired key from this keyring, and record that on the log')
    .argument('<keyset>', keysetHelp)
    .argument('<version>', 'the number of the key version', integer(1, 0xffff_ffff))
    .option('--yes', 'do not ask for confirmation')
    .addHelpText('after', aboutDestroying)
    .handle(async (context, text: string, keyEpoch: number, { yes = false }: { yes?: boolean }) => {
      if (
        !yes &&
        !(await confirm(
          context,
          `Destroy version ${keyEpoch}? This cannot be undone. Older backups and the single amounts of a counter may need it.`,
        ))
      ) {
        throw new UsageError('Nothing was destroyed. To do it without a question, add --yes.')
      }
      const [keyset, event] = await changeKeyset(context, text, (operator, keyset, { view, keyring }) =>
        operator.destroyKeyVersion({ keyset, keyEpoch, readers: [keyring] }).catch((error: unknown) => {
          const entry = view.current.registry.keyset(keyset)!
          const explain = entry.versions.has(keyEpoch) ? asStillActive : asUnknownVersion
          throw explain(error, entry, text, keyEpoch)
        }),
      )
      context.output.result(
        { keyset, keyEpoch, state: 'destroyed', ...event },
        `Version ${keyEpoch} is destroyed, and its secret is not in this keyring any more. Have each other reader run this too, and delete copies of keyrings. A recovery kit that was made while the version existed holds it too.`,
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
  if (due === '') return 'The keyset no longer has a rotation policy.'
  const end = limits(endAfterMs, endAfterEntries, endAfterBytes)
  return `Each version is due to be replaced after ${due}${end === '' ? '' : `, and takes no more writes ${end} later`}.`
}
