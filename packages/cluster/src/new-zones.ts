/** The zones of a new cluster's replicas, which wait in a file for the first `up`. */
import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { readText } from '@cipherlog/common/files'
import { fromHex } from '@cipherlog/core'
import type { Operator } from '@cipherlog/operator'
import { clusterFiles } from './layout.ts'

const zonesFile = (directory: string): string => join(directory, clusterFiles.zones)

export const hasNewZones = (directory: string): boolean => existsSync(zonesFile(directory))

/** Records the zones of a new cluster's replicas on the log, once. */
export async function setNewZones(directory: string, operator: Pick<Operator, 'setZone'>): Promise<void> {
  if (!hasNewZones(directory)) return
  const zones = JSON.parse(await readText(zonesFile(directory))) as Readonly<Record<string, string>>
  for (const [peerId, zone] of Object.entries(zones)) await operator.setZone(fromHex(peerId), zone)
  await rm(zonesFile(directory))
}
