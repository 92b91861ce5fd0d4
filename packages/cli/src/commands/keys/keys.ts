/** `cipherlog keys`: keysets and their versions. */
import type { Cipherlog } from '@cipherlog/client'
import type { KeyUse } from '@cipherlog/client/operator'
import { equalBytes, toHex } from '@cipherlog/core'
import { suiteNames, type KeyState, type Suite } from '@cipherlog/format'
import type { KeysetEntry, KeyVersionEntry } from '@cipherlog/registry'
import type { Command } from 'commander'
import { integer, oneOf } from '../../arguments/arguments.ts'
import { contextOf, type Io } from '../../context.ts'
import { formatDuration, parseDuration } from '../../arguments/duration.ts'
import { withGuest, withOperator } from '../../session.ts'
import { formatSize } from '../../arguments/size.ts'
import { table } from '../../terminal/table.ts'
import { addKeyLife } from './key-life.ts'
import { addRekey } from './rekey.ts'
import { addRewrapKeys } from './rewrap-keys.ts'
import { addRotateNames } from './rotate-names.ts'
import { addShareKeys } from './share-keys.ts'

const suiteNumbers = new Map(Object.entries(suiteNames).map(([number, name]) => [name, Number(number) as Suite]))

export function addKeys(program: Command, io: Io): void {
  const keys = program.command('keys').description('keysets, and the versions of their keys')
  keys
    .command('create')
    .description('create a keyset whose reader is this keyring')
    .requiredOption('--suite <suite>', [...suiteNumbers.keys()].join(', '))
    .option('--label <text>', 'for people; public')
    .action(async ({ suite, label }: { suite: string; label?: string }, command: Command) => {
      const context = contextOf(command, io)
      const number = suiteNumbers.get(oneOf(suite, [...suiteNumbers.keys()], 'suite'))!
      const { keyset, event } = await withOperator(context, (operator, log) =>
        operator.createKeyset({
          suite: number,
          readers: [log.keyring],
          ...(label === undefined ? {} : { label }),
        }),
      )
      context.output.result({ keyset, keyEpoch: 1, suite, ...event }, `Created keyset ${toHex(keyset)} (${suite}).`)
    })

  keys
    .command('rotate')
    .description('replace the key in use by a new version')
    .argument('<keyset>', 'its id or the beginning of it, its label, or a namespace that it serves')
    .option('--grace <duration>', 'how long commands under the old version are still applied', '60s')
    .option('--without <reader>', 'remove a reader that has no client, by its key in `clients list`')
    .action(async (name: string, { grace, without }: { grace: string; without?: string }, command: Command) => {
      const context = contextOf(command, io)
      const graceMs = parseDuration(grace)
      const { keysetNamed } = await import('../../arguments/keyset-named.ts')
      const { keyset, keyEpoch, event } = await withOperator(context, async (operator, log) => {
        const keyset = keysetNamed(log.view.current.registry, name)
        const { membersWithout } = await import('../../arguments/opened-namespaces.ts')
        const members = without === undefined ? {} : { members: membersWithout(log, keyset, without) }
        return { keyset, ...(await operator.rotateKey({ keyset, readers: [log.keyring], graceMs, ...members })) }
      })
      const until =
        graceMs === 0 ? 'The old one ends at once.' : `The old one is applied for ${formatDuration(graceMs)} more.`
      context.output.result({ keyset, keyEpoch, graceMs, ...event }, `Version ${keyEpoch} is active. ${until}`)
    })

  keys
    .command('revoke')
    .description('end a version that is compromised, at once; rotate afterwards')
    .argument('<keyset>', 'as for `keys rotate`')
    .argument('<epoch>', 'number of the version', integer(1, 0xffff_ffff))
    .requiredOption('--reason <text>', 'public, and for ever')
    .action(async (name: string, epoch: number, { reason }: { reason: string }, command: Command) => {
      const context = contextOf(command, io)
      const { keysetNamed } = await import('../../arguments/keyset-named.ts')
      const { keyset, event } = await withOperator(context, async (operator, { view }) => {
        const keyset = keysetNamed(view.current.registry, name)
        return { keyset, event: await operator.compromiseKeyVersion(keyset, epoch, reason) }
      })
      context.output.result(
        { keyset, keyEpoch: epoch, ...event },
        `Version ${epoch} is compromised from leaf ${event.leaf} on. Make a new one: cipherlog keys rotate ${name} --grace 0s`,
      )
    })

  addRotateNames(keys, io)
  addKeyLife(keys, io)
  addRekey(keys, io)
  addShareKeys(keys, io)
  addRewrapKeys(keys, io)

  keys
    .command('list')
    .description('list all keysets with the state of each version')
    .action(async (_options: unknown, command: Command) => {
      const context = contextOf(command, io)
      const list = await withGuest(context, async (log) => {
        const { registry, batchRecord } = log.view.current
        const { activeVersionOf, keyStateAt } = await import('@cipherlog/registry')
        const { namespacesOf } = await import('../../arguments/opened-namespaces.ts')
        const { keyAges, keyUses } = await import('@cipherlog/client/operator')
        const [endings, useOf, ages] = [await graceEndings(log), await keyUses(log), await keyAges(log)]
        const writtenUnder = (keyset: Uint8Array, keyEpoch: number): KeyUse => {
          const use = useOf(keyset, keyEpoch)
          // Replicas count what was written, and say nothing of an end by age.
          const age = ages.find((each) => equalBytes(each.keyset, keyset) && each.keyEpoch === keyEpoch)
          return { ...use, hasEnded: use.hasEnded || age?.hasEnded === true }
        }
        return registry.keysets().map((entry) => ({
          ...described(entry, (version) => ({
            ...stateOf(keyStateAt(version, batchRecord.logTime), endings(entry, version), batchRecord.logTime),
            // Replicas say it for the version in use.
            ...(version === activeVersionOf(entry) ? { written: writtenUnder(entry.id, version.keyEpoch) } : {}),
          })),
          namespaces: namespacesOf(registry, entry.id),
        }))
      })
      const rows = list.flatMap(({ keyset, suite, label, versions, namespaces }) =>
        versions.map(({ keyEpoch, written, ...state }) => {
          const shown = shownState({ written, ...state })
          const use = written === undefined ? '' : `${written.entries} (${formatSize(written.bytes)})`
          return [toHex(keyset), suite, String(keyEpoch), shown, use, label ?? '', namespaces.join(', ')]
        }),
      )
      context.output.result(
        { keysets: list },
        table(['keyset', 'suite', 'version', 'state', 'entries', 'label', 'namespaces'], rows),
      )
    })
}

/** The state of a version for people. */
export function shownState({
  state,
  graceUntilMax,
  written,
}: {
  readonly state: string
  readonly graceUntilMax?: string
  readonly written?: KeyUse
}): string {
  if (graceUntilMax !== undefined) return `grace, until ${graceUntilMax} at the latest`
  return written?.hasEnded === true ? 'ended, takes no writes' : state
}

function described(
  { id: keyset, suite, label, members, versions }: KeysetEntry,
  stateOf: (version: KeyVersionEntry) => {
    readonly state: string
    readonly graceUntilMax?: string
    readonly written?: KeyUse
  },
) {
  return {
    keyset,
    suite: suiteNames[suite],
    label,
    readers: members.length,
    versions: [...versions.values()].map((version) => ({
      keyEpoch: version.keyEpoch,
      ...stateOf(version),
    })),
  }
}

/**
 * Latest log time at which the grace period of a replaced version ends; 0: it had none. A client that folds proven
 * events knows their order and not their times. But each event says until when it could be put on the log.
 */
async function graceEndings({
  view,
  replicas,
}: Cipherlog): Promise<(keyset: KeysetEntry, version: KeyVersionEntry) => number> {
  const { registry } = view.current
  const { decodeKeyEvent } = await import('@cipherlog/registry')
  const ends = new Map<number, number>()
  const replacing = registry
    .keysets()
    .flatMap(({ versions }) => [...versions.values()].map(({ replacedBy }) => replacedBy))
  for (const number of new Set(replacing)) {
    if (number === undefined) continue
    const [signed] = await replicas.read((connection) => connection.keyEvents(number, 1))
    const opened = signed === undefined ? undefined : decodeKeyEvent(signed)
    // The replica's answer is not verified until it is found to be the proven event.
    if (opened === undefined || !equalBytes(opened.digest, registry.eventDigest(number)!)) continue
    const { operation, notAfter } = opened.event
    if (operation.type === 'activateKeyVersion')
      ends.set(number, operation.graceMs === 0 ? 0 : notAfter + operation.graceMs)
  }
  // A later rotation also ends older versions, if its own grace period is over sooner.
  return ({ versions }, { replacedBy = Infinity }) =>
    Math.min(
      ...[...versions.values()].flatMap((later) =>
        later.replacedBy !== undefined && later.replacedBy >= replacedBy
          ? [ends.get(later.replacedBy) ?? Infinity]
          : [],
      ),
    )
}

function stateOf(state: KeyState, graceUntil: number, logTime: number) {
  if (state !== 'decrypt-only' || graceUntil <= logTime) return { state }
  const known = Number.isFinite(graceUntil) ? { graceUntilMax: new Date(graceUntil).toISOString() } : {}
  return { state: 'grace or decrypt-only', ...known }
}
