/**
 * The file that `clients import` writes: one line of JSON for each client, with its secret or its invitation.
 *
 * Invariant: a secret is durable in the file before its client is sent, and no run removes a key from the file.
 */
import { Keyring, type Cipherlog, type Identity } from '@cipherlog/client'
import { decodeSecret, encodeSecret } from '@cipherlog/client/client-secret'
import { readProfile, tlsOf } from '@cipherlog/client/profile'
import { UsageError } from '@cipherlog/common/exit-codes'
import { readText, replaceContent } from '@cipherlog/common/files'
import { counted, equalBytes, foldLabel, toHex } from '@cipherlog/core'
import { exists } from '@cipherlog/core/files'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import type { AddClientsOptions, Operator, RegisteredClient } from '@cipherlog/operator'
import { z } from 'zod'
import type { Output } from '../../terminal/output.ts'

interface Issuer {
  readonly operator: Operator
  readonly log: Cipherlog
  /** The cluster folder. */
  readonly directory: string
  readonly out: string
  readonly output: Output
}

const secretRow = z.strictObject({ label: z.string(), client: z.string(), secret: z.string() })
const invitationRow = z.strictObject({ label: z.string(), client: z.string(), invitation: z.string() })

/** Creates the keys that the file lacks. The secrets of active clients get the present addresses and name keys. */
export async function addWithSecrets(
  issuer: Issuer,
  given: readonly { readonly label: string }[],
  options: AddClientsOptions,
): Promise<RegisteredClient[]> {
  const { operator, log, directory, out } = issuer
  const { cluster, trustPolicy, random } = log
  const profile = await readProfile(directory)
  const tls = await tlsOf(profile)
  const rows = await readRows(out, secretRow)
  const list = matchRows(issuer, given, rows)
  const registered = log.view.current.registry.clients()
  const entries = new Map(registered.map((entry) => [toHex(entry.id), entry]))
  const activeLabels = new Set(
    registered.flatMap(({ label, revoked }) => (revoked ? [] : (label ?? []))).map(foldLabel),
  )
  const identityOf = (label: string): Identity => {
    const row = rows.get(label)
    if (row === undefined) {
      if (!activeLabels.has(foldLabel(label))) return { client: random.bytes(16), secretKey: random.bytes(32) }
      throw new UsageError(
        `The client ${JSON.stringify(label)} exists, and ${out} lacks its secret. Use the --out file of the first run, or revoke that client.`,
      )
    }
    const [own] = decodeSecret(row.secret).keyring.of('client', cluster)
    if (own === undefined) throw new UsageError(`${out} has secrets of another cluster; name a new file with --out.`)
    return own
  }
  const clients = list.map(({ label }) => {
    const { client, secretKey } = identityOf(label)
    const entry = entries.get(toHex(client))
    if (entry === undefined || (entry.revoked === undefined && equalBytes(entry.publicKey, publicKeyOf(secretKey)))) {
      const keyring = new Keyring([
        { type: 'client', cluster, client, secretKey },
        ...log.keyring.usedNameKeys(cluster),
      ])
      const secret = encodeSecret({ endpoints: profile.endpoints, trustPolicy, keyring, tls })
      rows.set(label, { label, client: toHex(client), secret })
    }
    return { label, client, secretKey }
  })
  await writeRows(out, rows)
  return operator.addClients(clients, options)
}

export async function addByRequests(
  issuer: Issuer,
  given: readonly { readonly label: string; readonly request: string }[],
  options: AddClientsOptions,
): Promise<RegisteredClient[]> {
  const { operator, out } = issuer
  const rows = await readRows(out, invitationRow)
  const list = matchRows(issuer, given, rows)
  // A file that cannot be written is reported before anything is sent.
  await writeRows(out, rows)
  const results = await operator.addClients(list, options)
  for (const [i, { client, invitation }] of results.entries()) {
    const { label } = list[i]!
    if (invitation === undefined) rows.delete(label)
    else rows.set(label, { label, client: toHex(client), invitation })
  }
  await writeRows(out, rows)
  return results
}

/**
 * Gives the labels of a list the spelling that they have in the rows of an earlier run, and warns if others may have changed.
 * @throws UsageError if a label has only lost or gained leading zeros, as it does in a spreadsheet.
 */
function matchRows<Listed extends { readonly label: string }>(
  { log, out, output }: Issuer,
  given: readonly Listed[],
  rows: ReadonlyMap<string, { readonly label: string; readonly client: string }>,
): Listed[] {
  const spellings = new Map([...rows.keys()].map((label) => [foldLabel(label), label]))
  // An earlier release may have written rows for two spellings.
  const list = given.map((each) =>
    rows.has(each.label) ? each : { ...each, label: spellings.get(foldLabel(each.label)) ?? each.label },
  )
  const labels = new Set(list.map(({ label }) => label))
  const added = [...labels].filter((label) => !rows.has(label))
  const lacking = [...rows.values()].filter(({ label }) => !labels.has(label))
  const withoutZeros = (label: string): string => foldLabel(label).replace(/^0+(?=\d+$)/, '')
  const byNumber = new Map(lacking.map(({ label }) => [withoutZeros(label), label]))
  for (const label of added) {
    const earlier = byNumber.get(withoutZeros(label))
    if (earlier === undefined) continue
    throw new UsageError(
      `The list has ${label} in the place of ${earlier}, which ${out} has. Restore the leading zeros of the first run. If these are two clients, list both.`,
    )
  }
  const active = new Set(log.view.current.registry.clients().flatMap(({ id, revoked }) => (revoked ? [] : toHex(id))))
  const left = lacking.filter(({ client }) => active.has(client))
  if (added.length > 0 && left.length > 0) {
    output.warn(
      `The list adds ${counted(added.length, 'client')}, and lacks ${counted(left.length, 'active client')} of ${out}, such as ${JSON.stringify(left[0]!.label)}. If a label has changed, its owner gets a second client, so revoke the first.`,
    )
  }
  return list
}

/** The rows of an earlier run, by label. No error repeats a part of the file. */
async function readRows<Row extends { label: string }>(file: string, row: z.ZodType<Row>): Promise<Map<string, Row>> {
  const lines = (await exists(file)) ? (await readText(file)).split('\n').filter((line) => line.trim() !== '') : []
  try {
    const rows = new Map(lines.map((line) => row.parse(JSON.parse(line))).map((each) => [each.label, each]))
    if (rows.size === lines.length) return rows
  } catch (error) {
    if (!(error instanceof SyntaxError || error instanceof z.ZodError)) throw error
  }
  throw new UsageError(`${file} is not the output of an earlier run with these options; name a new file with --out.`)
}

function writeRows(file: string, rows: ReadonlyMap<string, object>): Promise<void> {
  return replaceContent(file, [...rows.values()].map((row) => `${JSON.stringify(row)}\n`).join(''), 0o600)
}
