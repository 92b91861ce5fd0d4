/** `cipherlog clients import`: registers the clients of a list, such as the voters of a poll. */
import { resolve } from 'node:path'
import type { Readable } from 'node:stream'
import { UsageError } from '@cipherlog/common/exit-codes'
import { openStream } from '@cipherlog/common/files'
import { shown } from '@cipherlog/common/shown-path'
import { foldLabel, normalized } from '@cipherlog/core'
import type { Grant } from '@cipherlog/format'
import type { CliCommand, Context } from '../../session/context.ts'
import { textOfField } from '../../import/fields.ts'
import { formatOption, separatorOption } from '../../import/source-options.ts'
import { sourceValues, type SourceFormat } from '../../import/source-values.ts'
import { changeAccess } from '../../session/session.ts'
import { showSteps } from '../../terminal/progress-bar.ts'
import { collectGrants } from './grants.ts'

interface ImportOptions {
  readonly labelField: string
  readonly requestField?: string
  readonly grant: readonly Grant[]
  readonly out: string
  readonly format?: SourceFormat
  readonly separator?: string
}

/** Every program reads every client when it connects, and none can be removed. A longer list is probably the wrong file. */
const listLengthMax = 50_000
/** A record may have other fields, but describes one person or device. */
const recordLengthMax = 256 * 1024
/** The limit of the log. */
const labelBytesMax = 64
/** A request has about 2,300 characters, and a mail program may have wrapped and quoted it. */
const requestBytesMax = 3072

export function addImportClients(clients: CliCommand): void {
  clients
    .command('import')
    .summary('add many clients from a list')
    .description('add a client that writes or votes for each record of a CSV, JSON Lines or JSON file; safe to repeat')
    .argument('<file>', 'the list, or - for standard input')
    .requiredOption('--label-field <name>', 'the field that identifies each client; it is public, and cannot be erased')
    .requiredOption(
      '--grant <pattern[:operations]>',
      'what each client may do, such as polls/*:vote; may be repeated',
      collectGrants,
    )
    .requiredOption('--out <file>', 'the JSON Lines file that gets the secret or invitation of each client')
    .option('--request-field <name>', 'the field with the line of `cipherlog join`; default: create secrets here')
    .addOption(formatOption())
    .addOption(separatorOption())
    .handle(importClients)
}

async function importClients(context: Context, source: string, options: ImportOptions): Promise<void> {
  const { output } = context
  const { grant: grants, requestField } = options
  const list = await readList(context, source, options)
  const out = resolve(options.out)
  const { addByRequests, addWithSecrets } = await import('./issued-clients.ts')
  const add = requestField === undefined ? addWithSecrets : addByRequests
  const results = await changeAccess(context, async (operator, log, warn) => {
    // A person can still interrupt the command while it makes the keys of a long list.
    const { grantWarnings, requireOperations } = await import('@cipherlog/operator/access')
    requireOperations(log.view.current.registry, grants)
    grantWarnings(log.view.current.registry, grants).forEach(warn)
    return add({ operator, log, directory: context.directory, out, output }, list, {
      grants,
      onProgress: showSteps(output),
    })
  })
  const counts = { added: 0, present: 0, revoked: 0 }
  for (const { outcome } of results) counts[outcome]++
  output.result({ ...counts, out }, `Added ${counts.added} clients; ${counts.present} were already there.`)
  if (counts.revoked > 0) output.warn(`${counts.revoked} clients of the list were revoked, and stay revoked.`)
  output.note(
    requestField === undefined
      ? `${shown(out)} has the only copy of their secrets, and is not encrypted. Anyone who reads it can act as any of them.`
      : `${shown(out)} has their invitations. Send each one back, for \`cipherlog join\`.`,
  )
}

/** Reads the whole list, so that a fault in its last line is reported before anything is sent. */
async function readList({ stdin, output }: Context, source: string, options: ImportOptions) {
  const { labelField, requestField, format, separator } = options
  if (separator !== undefined && (format ?? 'csv') !== 'csv') throw new UsageError('--separator is for the format csv.')
  const [name, chunks] = source === '-' ? ['Standard input', stdin as Readable] : [source, await openStream(source)]
  const columns = requestField === undefined ? [labelField] : [labelField, requestField]
  const list: { label: string; request: string }[] = []
  const locations = new Map<string, string>()
  const onNote = (note: string): void => output.warn(note)
  for await (const records of sourceValues(chunks, name, { format, separator, columns, onNote, recordLengthMax })) {
    for (const { value, location } of records) {
      const [label = '', request = ''] = columns.map((field, index) => {
        const text = normalized(textOfField(value, field)?.trim() ?? '')
        const where = `in its field ${JSON.stringify(field)}`
        if (!text) throw new UsageError(`${name}, ${location} has no text or number ${where}.`)
        // A request is ASCII, and its decoder skips all other characters. One of them would double the size of the string.
        const bytes = Buffer.from(index === 0 ? text : text.replaceAll(/[^!-~]/g, ''))
        const [what, bytesMax] = index === 0 ? ['label', labelBytesMax] : ['request', requestBytesMax]
        // A copy, because a part of a string keeps the whole string in memory.
        if (bytes.length <= bytesMax) return bytes.toString()
        throw new UsageError(
          `${name}, ${location} has ${bytes.length} bytes ${where}, and a ${what} has at most ${bytesMax}. Shorten it, or name another field.`,
        )
      })
      if (foldLabel(label) === '')
        throw new UsageError(`${name}, ${location} has only invisible characters as its label; correct it.`)
      // One person must not get two votes by two spellings.
      const other = locations.get(foldLabel(label))
      if (other !== undefined) throw new UsageError(`${name}, ${location} repeats the label of ${other}; remove one.`)
      locations.set(foldLabel(label), location)
      if (list.push({ label, request }) > listLengthMax) {
        throw new UsageError(`${name} has more than ${listLengthMax} records, and each would be a client for good.`)
      }
    }
  }
  if (list.length === 0) throw new UsageError(`${name} has no records.`)
  return list
}
