/** `cipherlog keys`: creates, lists and rotates keysets, and moves data to their active versions. */
import type { Rewrapped } from '@cipherlog/client'
import { exitCodes, UsageError } from '@cipherlog/common/exit-codes'
import { readBytes, writeNew } from '@cipherlog/common/files'
import { formatDuration, formatSize, parseDuration } from '@cipherlog/common/units'
import { equalBytes, toHex } from '@cipherlog/core'
import { suiteNames, suites, type Suite } from '@cipherlog/format'
import type { KeyUse } from '@cipherlog/operator'
import { shownName, shownNames } from '@cipherlog/registry/statistics-names'
import { integer, oneOf } from '../../arguments/arguments.ts'
import { CommandEnded, type CliCommand } from '../../session/context.ts'
import { changeAccess, withAnonymousClient, withOperator } from '../../session/session.ts'
import { table } from '../../terminal/table.ts'
import { progressBar } from '../../terminal/progress-bar.ts'
import { addChangePassphrase } from './change-passphrase.ts'
import { addKeyLife, graceHelp } from './key-life.ts'
import { changeKeyset, keysetHelp, withKeyset, withLogOrSecret } from './named-keyset.ts'
import { asUnknownVersion } from './version-errors.ts'

const suiteNumbers = new Map(Object.entries(suiteNames).map(([number, name]) => [name, Number(number) as Suite]))

const destroyableHelp = 'from now on, keep the secrets only in this keyring, so that `keys destroy` can remove them'

interface RotateOptions {
  readonly grace?: number
  readonly without?: string
  readonly destroyable?: true
  readonly recoverable?: true
}

export function addKeys(program: CliCommand): void {
  const keys = program.command('keys').description('create, rotate and retire encryption keys')
  keys
    .command('create')
    .description('create a keyset that this keyring can read')
    .requiredOption('--suite <suite>', [...suiteNumbers.keys()].join(', '))
    .option('--label <text>', 'a public label')
    .option('--destroyable', destroyableHelp)
    .handle(async (context, { suite, label, destroyable }: { suite: string; label?: string; destroyable?: true }) => {
      const number = suiteNumbers.get(oneOf(suite, [...suiteNumbers.keys()], 'suite'))!
      const { keyset, event } = await changeAccess(context, (operator, log) =>
        operator.createKeyset({
          suite: number,
          readers: [log.keyring],
          recoverable: destroyable !== true,
          ...(label === undefined ? {} : { label }),
        }),
      )
      context.output.result({ keyset, keyEpoch: 1, suite, ...event }, `Created keyset ${toHex(keyset)} (${suite}).`)
    })

  keys
    .command('rotate')
    .description('create and activate a new key version')
    .argument('<keyset>', keysetHelp)
    .option('--grace <duration>', graceHelp, parseDuration)
    .option('--without <reader>', 'remove a reader: its client, or the key that `clients list` shows if it has none')
    .option('--destroyable', destroyableHelp)
    .option('--recoverable', 'from now on, keep the secrets on the log again, encrypted to their readers')
    .handle(async (context, name: string, { grace, without, destroyable, recoverable: isChosen }: RotateOptions) => {
      const recoverable = destroyable === true ? false : isChosen
      const [keyset, { keyEpoch, graceMs, event }] = await changeKeyset(
        context,
        name,
        async (operator, keyset, log) => {
          const { membersWithout } = await import('../../arguments/keysets.ts')
          const members = without === undefined ? {} : { members: membersWithout(log, keyset, without) }
          return operator.rotateKey({ keyset, readers: [log.keyring], graceMs: grace, recoverable, ...members })
        },
      )
      const until =
        graceMs === 0
          ? 'The old one ends at once.'
          : `Writes under the old one are accepted for another ${formatDuration(graceMs)}, unless it is revoked.`
      context.output.result({ keyset, keyEpoch, graceMs, ...event }, `Version ${keyEpoch} is active. ${until}`)
    })

  keys
    .command('revoke')
    .description('revoke a compromised version at once; rotate afterwards')
    .argument('<keyset>', keysetHelp)
    .argument('<version>', 'the number of the key version', integer(1, 0xffff_ffff))
    .requiredOption('--reason <text>', 'the reason, which is public and permanent')
    .handle(async (context, name: string, epoch: number, { reason }: { reason: string }) => {
      const [keyset, { event, entry, openers }] = await changeKeyset(
        context,
        name,
        async (operator, keyset, { view }) => {
          const entry = view.current.registry.keyset(keyset)!
          const { Operator } = await import('@cipherlog/operator')
          const operation = { type: 'compromiseKeyVersion', keyset, keyEpoch: epoch, reason } as const
          const event = await Operator.submitOnce(operator, operation).catch((error: unknown) => {
            throw asUnknownVersion(error, entry, name, epoch)
          })
          const { nextOpeners } = await import('@cipherlog/operator/kit')
          return { event, entry, openers: nextOpeners(view.current.registry, entry) }
        },
      )
      const { afterRevoking } = await import('@cipherlog/registry')
      context.output.result(
        { keyset, keyEpoch: epoch, openers, ...event },
        `Version ${epoch} is compromised ${event === undefined ? 'already' : `from leaf ${event.leaf} on`}. ${afterRevoking(entry, name, epoch)}`,
      )
      if (openers.length === 0) return
      context.output.note(
        `Every copy of the keyring of ${openers.join(', ')} opens the next version too. If one was stolen, run \`cipherlog clients replace LABEL --stolen\`.`,
      )
    })

  addRotateNames(keys)
  addKeyLife(keys)
  addRekey(keys)
  addRewrapKeys(keys)
  addChangePassphrase(keys)

  keys
    .command('list')
    .description('list all keysets with the state of each version')
    .onClosedPipe('stop')
    .handle(async (context) => {
      const list = await withAnonymousClient(context, async (log) => {
        const { registry, batchRecord } = log.view.current
        const { activeVersionOf, provenStateOf } = await import('@cipherlog/registry')
        const { namespacesOf } = await import('@cipherlog/operator/kit')
        const { keyAges, keyUses } = await import('@cipherlog/operator')
        const [useOf, ages] = [await keyUses(log), await keyAges(log)]
        const writtenUnder = (keyset: Uint8Array, keyEpoch: number): KeyUse => {
          const use = useOf(keyset, keyEpoch)
          // Replicas report usage, but not whether a version has ended by age.
          const age = ages.find((each) => equalBytes(each.keyset, keyset) && each.keyEpoch === keyEpoch)
          return { ...use, hasEnded: use.hasEnded || age?.hasEnded === true }
        }
        return registry.keysets().map((entry) => ({
          keyset: entry.id,
          suite: suiteNames[entry.suite],
          label: entry.label,
          readers: entry.members.length,
          versions: [...entry.versions.values()].map((version): ListedVersion & { readonly keyEpoch: number } => ({
            keyEpoch: version.keyEpoch,
            ...provenStateOf(registry, entry, version, batchRecord.logTime),
            // Replicas report usage for the active version only.
            ...(version === activeVersionOf(entry) ? { written: writtenUnder(entry.id, version.keyEpoch) } : {}),
          })),
          namespaces: namespacesOf(registry, entry.id),
        }))
      })
      const rows = list.flatMap(({ keyset, suite, label, versions, namespaces }) =>
        versions.map(({ keyEpoch, written, ...state }) => {
          const shown = shownState({ written, ...state })
          const use = written === undefined ? '' : `${written.entries} (${formatSize(written.bytes)})`
          return [toHex(keyset), suite, String(keyEpoch), shown, use, label ?? '', shownNames(namespaces)]
        }),
      )
      context.output.result(
        { keysets: list },
        table(['keyset', 'suite', 'version', 'state', 'entries', 'label', 'namespaces'], rows),
      )
    })
}

interface ListedVersion {
  readonly state: string
  readonly graceUntilMax?: string
  readonly written?: KeyUse
}

/** The state of a version for people. */
export function shownState({ state, graceUntilMax, written }: ListedVersion): string {
  if (graceUntilMax !== undefined) return `grace, until ${graceUntilMax} at the latest`
  return written?.hasEnded === true ? 'ended, takes no writes' : state
}

interface RekeyOptions {
  readonly out?: string
  readonly with?: string
  readonly keepRoom?: boolean
}

function addRekey(keys: CliCommand): void {
  keys
    .command('rekey')
    .description('move sums to the active version without decrypting them; can be resumed')
    .argument('<keyset>', keysetHelp)
    .option('--out <file>', 'vectors: write key-switching keys for another reader, and move nothing')
    .option('--with <file>', 'vectors: use the key-switching keys that another reader wrote')
    .option('--keep-room', 'vectors: do not move slices that would leave a cell nearly full')
    .addHelpText('after', '\nWithout a cluster directory, it runs as the client of $CIPHERLOG_SECRET.\n')
    .handle(async (context, name: string, options: RekeyOptions) => {
      const { out, with: file } = options
      if (out !== undefined && file !== undefined) throw new UsageError('Choose one of --out and --with.')
      if (out !== undefined) {
        const [, bytes] = await withKeyset(context, name, (log, keyset) => log.makeKeySwitches(keyset), withLogOrSecret)
        await writeNew(out, bytes)
        const next = `Another reader moves the sums: \`cipherlog keys rekey ${name} --with ${out}\``
        context.output.result({ keyset: name, file: out, bytes: bytes.length }, `Wrote ${out}.`)
        return context.output.note(next)
      }
      const start = Date.now()
      const onProgress = ({ moved, total }: { readonly moved: number; readonly total: number }): void =>
        context.output.progress(`Moving ${progressBar(moved, total, Date.now() - start)}`)
      const keySwitches = file === undefined ? undefined : await readBytes(file)
      const [keyset, result] = await withKeyset(
        context,
        name,
        (log, id) => {
          if (file !== undefined && log.view.current.registry.keyset(id)!.suite === suites.elgamalBjj) {
            context.output.warn('--with has no effect, because one reader moves the sums of counters alone.')
          }
          return log.rekey(id, { keySwitches, keepRoom: options.keepRoom, onProgress })
        },
        withLogOrSecret,
      )
      const { moved, left, keyEpoch } = result
      const what = moved === 1 ? '1 sum' : `${moved} sums`
      context.output.result({ keyset, ...result }, `Moved ${what} to version ${keyEpoch}.`)
      if (left.length === 0) return context.output.note('No sum is under an older version.')
      for (const [isFull, slices] of Map.groupBy(left, (slice) => slice.isFull)) {
        const rows = slices.map((slice) => [shownName(slice.namespace), slice.cell, String(slice.keyEpoch)])
        const why = isFull
          ? 'their cells would have little or no room for contributions. Without --keep-room, those that fit move'
          : 'somebody added to them or they are at their limits. Run it again when the grace period is over'
        context.output.note(
          `These stay under older versions, because ${why}:\n${table(['namespace', 'sum', 'version'], rows)}`,
        )
      }
      throw new CommandEnded(exitCodes.unavailable)
    })
}

const aboutRewrapping = `
Former readers keep what they have copied, but replicas no longer give them keys
to older values. A second reader confirms the result by running the same
command, so that nobody can substitute a wrong key. Without a cluster directory,
it runs as the client of $CIPHERLOG_SECRET. If the command is interrupted, run
it again.
`

function addRewrapKeys(keys: CliCommand): void {
  keys
    .command('rewrap')
    .description('re-encrypt the keys of older values for the current readers only')
    .argument('<keyset>', keysetHelp)
    .addHelpText('after', aboutRewrapping)
    .handle(async (context, name: string) => {
      const onProgress = ({ done, unconfirmed }: Rewrapped): void =>
        context.output.progress(`${done + unconfirmed} content keys …`)
      const [keyset, found] = await withKeyset(
        context,
        name,
        (log, id) => log.rewrap(id, { onProgress }),
        withLogOrSecret,
      )
      context.output.result({ keyset, ...found }, rewrappedText(found))
      // An unconfirmed key is no failure, because scripts run the command for one reader and then for the other.
      if (found.lacking > 0) throw new CommandEnded(exitCodes.config)
    })
}

export function rewrappedText({
  keyEpoch,
  done,
  unconfirmed,
  lacking,
  faulty,
  damaged = [],
  isPermanent,
}: Rewrapped): string {
  const keys = (count: number): string => `${count} content ${count === 1 ? 'key' : 'keys'}`
  return [
    `${keys(done)} can be opened with version ${keyEpoch} only. Former readers keep what they have copied.`,
    ...(unconfirmed === 0
      ? []
      : [
          isPermanent
            ? `New readers can open ${keys(unconfirmed)} too. A permanent log also keeps the old wraps, which former readers can open if they get them.`
            : `Another reader has to confirm ${keys(unconfirmed)}, by the same command. Until then replicas serve the old ones, which former readers can open. New readers can open the values already. A recovery kit counts as a reader: see docs/operating/backup.md.`,
        ]),
    ...(lacking === 0
      ? []
      : [
          `This keyring cannot open ${keys(lacking)}, which former readers may still open. If \`cipherlog keys list\` shows a retired version, run \`cipherlog keys retire\` with --undo, and rewrap again. Otherwise ask another reader.`,
        ]),
    ...faulty.map(
      ({ envelope, madeBy }) =>
        `Reader ${toHex(madeBy).slice(0, 8)} had put a wrong key in the place of ${toHex(envelope).slice(0, 8)}; it was replaced.`,
    ),
    ...damaged.map(
      ({ envelope, client }) =>
        `Client ${toHex(client)} has stored the damaged envelope ${toHex(envelope).slice(0, 8)}; its values cannot be opened.`,
    ),
  ].join('\n')
}

const aboutNames = `
Anyone who has the current name key can recognise names that they know or guess.
After the rotation they cannot recognise new writes, including changes to
existing names. Applications pick up the new key by themselves. See "Names" in
docs/operating/keys.md for what stays visible.
`

function addRotateNames(keys: CliCommand): void {
  keys
    .command('rotate-names')
    .description('rotate the key that blinds names, after one of its holders has left')
    .addHelpText('after', aboutNames)
    .handle(async (context) => {
      const { withoutKey, event, version, clients } = await withOperator(context, async (operator, { view }) => ({
        ...(await operator.replaceNameKey()),
        clients: view.current.registry.clients(),
      }))
      context.output.result(
        { version, withoutKey, ...event },
        `Names are hidden under version ${version} of their key.`,
      )
      for (const id of withoutKey) {
        const who = clients.find((client) => equalBytes(client.id, id))?.label ?? toHex(id)
        context.output.note(`${who} may lack the new key. Repeat \`cipherlog join\` and \`clients add\`.`)
      }
    })
}
