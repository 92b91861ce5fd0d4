/** `cipherlog keys rewrap`: old content keys for the present readers of a keyset. */
import type { Rewrapped } from '@cipherlog/client'
import { toHex } from '@cipherlog/core'
import type { Command } from 'commander'
import { contextOf, type Io } from '../../context.ts'
import { withLog } from '../../session.ts'

const about = `
Those who read before keep what they have copied. From then on replicas give them no key to older values.
Another reader confirms it by the same command, so that nobody can put a wrong key in the place of an old one. If it is
interrupted, run it again.
`

export function addRewrapKeys(keys: Command, io: Io): void {
  keys
    .command('rewrap')
    .description('encrypt the keys of older values for the present readers, and for nobody else')
    .argument('<keyset>', 'as for `keys rotate`')
    .addHelpText('after', about)
    .action(async (name: string, _options: unknown, command: Command) => {
      const context = contextOf(command, io)
      const { keysetNamed } = await import('../../arguments/keyset-named.ts')
      const onProgress = ({ done, unconfirmed }: Rewrapped): void =>
        context.output.progress(`${done + unconfirmed} content keys …`)
      const { keyset, ...found } = await withLog(context, async (log) => {
        const keyset = keysetNamed(log.view.current.registry, name)
        return { keyset, ...(await log.rewrap(keyset, { onProgress })) }
      })
      context.output.result({ keyset, ...found }, rewrappedText(found))
    })
}

export function rewrappedText({ keyEpoch, done, unconfirmed, lacking, faulty, damaged = [] }: Rewrapped): string {
  const keys = (count: number): string => `${count} content ${count === 1 ? 'key' : 'keys'}`
  return [
    `${keys(done)} can be opened with version ${keyEpoch} only. Former readers keep what they have copied.`,
    ...(unconfirmed === 0
      ? []
      : [
          `Another reader has to confirm ${keys(unconfirmed)}, by the same command. Until then former readers get the old ones.`,
        ]),
    ...(lacking === 0 ? [] : [`This keyring cannot open ${keys(lacking)}; another reader can.`]),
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
