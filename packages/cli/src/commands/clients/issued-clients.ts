/**
 * The file that `clients import` writes: one line of JSON for each client, with its secret or its invitation.
 *
 * Invariant: a secret is durable in the file before its client is sent, and no run removes a key from the file.
 */
import { Keyring, type Cipherlog, type Identity } from '@cipherlog/client'
import { decodeSecret, encodeSecret } from '@cipherlog/client/client-secret'
import type { AddClientsOptions, Operator, RegisteredClient } from '@cipherlog/client/operator'
import { readProfile, tlsOf } from '@cipherlog/client/profile'
import { equalBytes, toHex } from '@cipherlog/core'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import { z } from 'zod'
import { UsageError } from '../../exit-codes.ts'
import { exists, readText, replaceContent } from '../../files.ts'

interface Issuer {
  readonly operator: Operator
  readonly log: Cipherlog
  /** The cluster folder. */
  readonly directory: string
  readonly out: string
}

const secretRow = z.strictObject({ label: z.string(), client: z.string(), secret: z.string() })
const invitationRow = z.strictObject({ label: z.string(), client: z.string(), invitation: z.string() })

/** Creates the keys that the file lacks. The secrets of active clients get the present addresses and name keys. */
export async function addWithSecrets(
  { operator, log, directory, out }: Issuer,
  list: readonly { readonly label: string }[],
  options: AddClientsOptions,
): Promise<RegisteredClient[]> {
  const { cluster, trustPolicy, random } = log
  const profile = await readProfile(directory)
  const tls = await tlsOf(profile)
  const rows = await readRows(out, secretRow)
  const registered = log.view.current.registry.clients()
  const entries = new Map(registered.map((entry) => [toHex(entry.id), entry]))
  const activeLabels = new Set(
    registered.flatMap(({ label, revoked }) => (revoked ? [] : (label?.toLowerCase() ?? []))),
  )
  const identityOf = (label: string): Identity => {
    const row = rows.get(label)
    if (row === undefined) {
      if (!activeLabels.has(label.toLowerCase())) return { client: random.bytes(16), secretKey: random.bytes(32) }
      throw new UsageError(
        `The client ${JSON.stringify(label)} exists, and ${out} lacks its secret. Use the spelling and the --out file of the first run, or revoke that client.`,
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
  { operator, out }: Issuer,
  list: readonly { readonly label: string; readonly request: string }[],
  options: AddClientsOptions,
): Promise<RegisteredClient[]> {
  const rows = await readRows(out, invitationRow)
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
