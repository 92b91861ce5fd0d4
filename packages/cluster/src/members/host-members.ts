/**
 * New replicas on hosts of their own. The first call makes a folder for the host, with new keys, and the operator moves it
 * there. Once the replica runs, the same call again brings it into the cluster. Between the two only public values are here:
 * `hosts/<host>.json`.
 */
import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { Cipherlog } from '@cipherlog/client'
import { readBytes, renameDurably, replaceContent } from '@cipherlog/common/files'
import { CipherlogError, fromHex, toHex } from '@cipherlog/core'
import { describeMember, generateNodeKeys } from '@cipherlog/server'
import { endpointsOn } from '../create-cluster.ts'
import { clusterFiles } from '../layout.ts'
import { apiUrl, peersAddress, writeHostFolder } from '../node-files.ts'
import type { ClusterAdmin } from './admin.ts'
import { isEarlier, requireReplaceable, type NewMember, type Progress } from './change-members.ts'
import { greet } from './greet.ts'
import { requireGroupsWithout } from './group-safety.ts'
import { addRemote, othersOf, replaceRemote, type AddedNode } from './local-members.ts'
import { readMemberFile } from './member-file.ts'
import { copyModules } from './restored-log.ts'

export interface HostOptions {
  /** A name or an IP address that the other hosts and clients reach. */
  readonly host: string
  /** Default: the port of the first endpoint that clients know. */
  readonly basePort?: number | undefined
  readonly forGroups?: boolean | undefined
  readonly force?: boolean | undefined
  /** Peer id of the replica that it replaces. */
  readonly instead?: string | undefined
}

/** A replica whose folder has to be moved to its host. */
export interface PreparedNode {
  readonly folder: string
  readonly peerId: string
  readonly api: string
}

/**
 * @returns the folder to be moved, or the member that it has become.
 * @throws CipherlogError `ERR_UNAVAILABLE` if the replica does not run yet.
 */
export async function bringInFromHost(
  directory: string,
  log: Cipherlog,
  admin: ClusterAdmin,
  options: HostOptions,
  progress: Progress,
): Promise<PreparedNode | AddedNode> {
  const { host, instead, forGroups, force = false } = options
  const folder = join(directory, 'hosts', host)
  const description = `${folder}.json`
  const port = options.basePort ?? portOf(log)
  const [endpoint] = endpointsOn([host], port)
  const api = apiUrl(endpoint!.api, host)
  const peers = peersAddress(endpoint!.peers, host)
  if (!existsSync(description)) {
    if (instead !== undefined) await requireReplaceable(log, admin, instead)
    if (instead !== undefined && !force) await requireGroupsWithout({ log, admin, progress }, instead)
    const keys = generateNodeKeys(undefined, instead === undefined ? {} : { replaces: fromHex(instead) })
    const peerId = toHex(keys.peerId)
    const others = (await othersOf(admin, log, peerId)).filter((other) => other.peerId !== instead)
    // An interrupted call left it, and nobody was told of its keys.
    const unfinished = `${folder}.unfinished`
    for (const left of [unfinished, folder]) await rm(left, { recursive: true, force: true })
    const genesis = await readBytes(join(directory, clusterFiles.genesis))
    await writeHostFolder(unfinished, { keys, ...endpoint!, others, join: true }, genesis)
    await copyModules(log, admin, unfinished)
    await renameDurably(unfinished, folder)
    await replaceContent(description, `${JSON.stringify(describeMember(keys, log.cluster), undefined, 2)}\n`)
    return { folder, peerId, api }
  }
  const described = await readMemberFile(description)
  const { peerId } = described.member
  if (instead !== undefined && !isEarlier(fromHex(instead), peerId)) {
    const message = `${description} describes a replica that does not replace ${instead}; if it is not needed, remove that file.`
    throw new CipherlogError('ERR_DIRECTORY', message)
  }
  await requireRunning(described, peers, folder)
  const added: NewMember = { ...described, forGroups, address: { peerId: toHex(peerId), peers, api } }
  const node =
    instead === undefined
      ? await addRemote(directory, log, admin, added, progress, force)
      : await replaceRemote(directory, log, admin, instead, added, progress, force)
  await rm(description)
  return node
}

/** The port at which clients know the first replica. */
function portOf({ replicas }: Cipherlog): number {
  const { port } = new URL(replicas.addresses[0]!)
  return port === '' ? 443 : Number(port)
}

/** Once a replica is listed, new checkpoints may need it. So it must run before. */
async function requireRunning({ member }: Pick<NewMember, 'member'>, peers: string, folder: string): Promise<void> {
  try {
    await greet(member, peers)
  } catch (cause) {
    if (!(cause instanceof CipherlogError)) throw cause
    const moved = existsSync(folder) ? `move ${folder} to its host, start it there` : 'start it on its host'
    const message = `The new replica does not answer at ${peers}: ${moved}, and repeat this command.`
    throw new CipherlogError('ERR_UNAVAILABLE', message, { cause, details: { address: peers } })
  }
}
