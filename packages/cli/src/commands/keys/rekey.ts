/** `cipherlog keys rekey`: sums move to the key in use. */
import type { Command } from 'commander'
import { contextOf, type Io } from '../../context.ts'
import { UsageError } from '../../exit-codes.ts'
import { readBytes, writeNew } from '../../files.ts'
import { progressBar } from '../../terminal/progress-bar.ts'
import { withLog } from '../../session.ts'
import { table } from '../../terminal/table.ts'

interface RekeyOptions {
  readonly out?: string
  readonly with?: string
}

export function addRekey(keys: Command, io: Io): void {
  keys
    .command('rekey')
    .description('move sums to the key in use, without opening them; can be stopped and run again')
    .argument('<keyset>', 'as for `keys rotate`')
    .option('--out <file>', 'of vectors: write key-switching keys for another reader, and move nothing')
    .option('--with <file>', 'of vectors: the key-switching keys that another reader has made')
    .action(async (name: string, options: RekeyOptions, command: Command) => {
      const context = contextOf(command, io)
      const { out, with: file } = options
      const { keysetNamed } = await import('../../arguments/keyset-named.ts')
      if (out !== undefined && file !== undefined) throw new UsageError('Choose one of --out and --with.')
      if (out !== undefined) {
        const bytes = await withLog(context, (log) => log.makeKeySwitches(keysetNamed(log.view.current.registry, name)))
        await writeNew(out, bytes)
        const next = `Another reader moves the sums: \`cipherlog keys rekey ${name} --with ${out}\``
        context.output.result({ keyset: name, file: out, bytes: bytes.length }, `Wrote ${out}.`)
        return context.output.note(next)
      }
      const start = Date.now()
      const onProgress = ({ moved, total }: { readonly moved: number; readonly total: number }): void =>
        context.output.progress(`Moving ${progressBar(moved, total, Date.now() - start)}`)
      const keySwitches = file === undefined ? undefined : await readBytes(file)
      const { keyset, ...result } = await withLog(context, async (log) => {
        const keyset = keysetNamed(log.view.current.registry, name)
        return { keyset, ...(await log.rekey(keyset, { keySwitches, onProgress })) }
      })
      const { moved, left, keyEpoch } = result
      const what = moved === 1 ? '1 sum' : `${moved} sums`
      context.output.result({ keyset, ...result }, `Moved ${what} to version ${keyEpoch}.`)
      if (left.length === 0) return context.output.note('No sum is under an older version.')
      const rows = left.map((slice) => [slice.namespace, slice.cell, String(slice.keyEpoch)])
      context.output.note(
        `These stay under older versions, because somebody added to them or they are at their limits. Run it again when the grace period is over:\n${table(['namespace', 'sum', 'version'], rows)}`,
      )
    })
}
