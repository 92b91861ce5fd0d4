/** The registrations of the first `up`: the operator's own client, and the zones of the replicas. */
import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { Cipherlog } from '@cipherlog/client'
import { memberOf, Operator } from '@cipherlog/client/operator'
import { fromHex } from '@cipherlog/core'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import { roles } from '@cipherlog/format'
import { possessionOf } from '@cipherlog/registry'
import { readText } from '../../files.ts'
import { everything } from '../../arguments/grants.ts'
import { clusterFiles } from './layout.ts'

/** Adds the log's own identity as a client, unless it is one already. @returns whether it was added now. */
export async function registerOwnClient(log: Cipherlog): Promise<boolean> {
  const { identity, cluster, view, keyring, random } = log
  const { registry } = view.current
  if (identity === undefined || registry.client(identity.client) !== undefined) return false
  await new Operator(log).submit({
    type: 'addClient',
    client: identity.client,
    publicKey: publicKeyOf(identity.secretKey),
    possession: possessionOf(identity.secretKey, roles.client, cluster),
    grants: [everything],
    label: 'me',
    ...(registry.readersChange ? { reader: await memberOf(keyring, cluster, random) } : {}),
  })
  return true
}

const zonesFile = (directory: string): string => join(directory, clusterFiles.zones)

export const hasNewZones = (directory: string): boolean => existsSync(zonesFile(directory))

/** Records the zones of a new cluster's replicas on the log, once. */
export async function setNewZones(directory: string, operator: Pick<Operator, 'setZone'>): Promise<void> {
  if (!hasNewZones(directory)) return
  const zones = JSON.parse(await readText(zonesFile(directory))) as Readonly<Record<string, string>>
  for (const [peerId, zone] of Object.entries(zones)) await operator.setZone(fromHex(peerId), zone)
  await rm(zonesFile(directory))
}
