/**
 * Creates a cluster in a directory: the replicas' keys, an operator, a first client and reader, the genesis that lists
 * them, and the trust policy that pins it. Starts nothing.
 */
import { readdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createKeyringFile } from '@cipherlog/client'
import { formatProfile, readProfile, type Profile } from '@cipherlog/client/profile'
import { createDraft, moveIntoPlace } from '@cipherlog/common/files'
import { ignoreInGit, removeLeftGitIgnore } from '@cipherlog/common/git-ignore'
import { CipherlogError, refuseUnknownOptions, systemRandom, toHex, type OptionsOf, type Random } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import { cosignersMax, roles, type modes, type Circuit, type CosignerMember, type NodeKeys } from '@cipherlog/format'
import { createGenesis, readerOf } from '@cipherlog/operator'
import { checkFirstRules } from '@cipherlog/operator/access'
import { encodeTrustPolicy, possessionOf } from '@cipherlog/registry'
import { cosignerMemberOf, freePorts, generateNodeKeys, portProblem } from '@cipherlog/server/setup'
import type { Host } from './hosts.ts'
import { bundledCircuits, isDevelopment } from './circuits.ts'
import { clusterFiles, hostDirectory } from './layout.ts'
import { apiUrl, peersAddress, writeHostFolder, writeNodeFiles } from './node-files.ts'

/** A replica whose keys were made on its host, and stay there. */
export interface Founder {
  readonly member: CosignerMember
  /** Asks the host for the proof of possession of its answer key. */
  readonly possession: (cluster: Uint8Array) => Promise<Uint8Array>
}

export interface NewCluster {
  /** `[a-z0-9.-]+(/[a-z0-9.-]+)*`, at most 128 bytes. It is public and never changes. */
  readonly name: string
  /** Replicas, 1 to 7. */
  readonly nodes: number
  /** First port of the APIs. The peer ports are 100 higher. 0, the default: any free ports. */
  readonly basePort?: number
  /**
   * The replicas' hosts, one for each. The directory then gets a folder for each host instead of nodes. `basePort` is
   * the same on all hosts; default 7101.
   */
  readonly hosts?: readonly Host[]
  /** One for each of `hosts`, whose folders then get no keys. */
  readonly founders?: readonly Founder[] | undefined
  /** Opens the keyring. */
  readonly passphrase: string
  /** Cost of the keyring's passphrase, as `logN` of `createKeyringFile`. With 14, the lowest, tests open it sooner. */
  readonly logN?: number | undefined
  /** It is permanent. The default, `production`, accepts no Groth16 keys without a ceremony. `development` does, for trials. */
  readonly mode?: keyof typeof modes
  /** 5, 7 or 8. Default: the newest that this software knows. */
  readonly rulesVersion?: number
  /** Hardware or a key service that keeps the signing keys of operator and client, as a PKCS #11 URI. */
  readonly token?: string | undefined
  readonly random?: Random
}

/** Distance from a replica's API port to its port for other replicas. */
const peerPortOffset = 100
const defaultBasePort = 7101

/**
 * Makes a cluster.
 * @param directory - new or empty.
 * @throws CipherlogError `ERR_DIRECTORY` if it is not empty, `ERR_LISTEN_ADDRESS_IN_USE`; as `createGenesis`.
 */
export async function createCluster(directory: string, options: NewCluster): Promise<Profile> {
  refuseUnknownOptions('createCluster', options, {
    name: true,
    nodes: true,
    basePort: true,
    hosts: { name: true, address: true, zone: true },
    founders: true,
    passphrase: true,
    logN: true,
    mode: true,
    rulesVersion: true,
    token: true,
    random: true,
  } satisfies OptionsOf<typeof options>)
  const { name, nodes, passphrase, mode = 'production', rulesVersion, token, random = systemRandom } = options
  if (!Number.isInteger(nodes) || nodes < 1 || nodes > cosignersMax) {
    throw new RangeError(`a cluster has 1 to ${cosignersMax} replicas, not ${nodes}`)
  }
  checkFirstRules(rulesVersion)
  await requireEmpty(directory)
  const { hosts } = options
  if (hosts !== undefined && hosts.length !== nodes) {
    throw new RangeError(`${nodes} replicas need as many hosts, not ${hosts.length}`)
  }
  const addresses = hosts?.map(({ name, address = name }) => address)
  const ports =
    addresses === undefined ? await choosePorts(nodes, options.basePort) : endpointsOn(addresses, options.basePort)
  // Created under another name and then moved, so that the cluster appears complete or not at all.
  const { draft, target } = await createDraft(directory)
  try {
    await ignoreInGit(draft)
    const plans = ports.map((endpoint, i) => {
      const founder: Founder & { readonly keys?: NodeKeys } = options.founders?.[i] ?? founderHere(random)
      return { number: i + 1, ...founder, ...endpoint }
    })
    const keyring = await createKeyringFile(join(draft, clusterFiles.keyring), {
      passphrase,
      logN: options.logN,
      label: 'me',
      random,
      token,
    })
    const operator = keyring.newSigningKey(random)
    const genesis = await createGenesis({
      name,
      mode,
      ...(rulesVersion === undefined ? {} : { rulesVersion }),
      members: plans.map(({ member }) => member),
      answerPossession: ({ cluster, index }) => plans[index]!.possession(cluster),
      operators: { threshold: 1, secretKeys: [operator] },
      circuits: await circuitsFor(mode),
    })
    const { cluster } = genesis
    const client = random.bytes(16)
    keyring.add({ type: 'operator', cluster, index: 0, secretKey: operator })
    keyring.add({ type: 'client', cluster, client, secretKey: keyring.newSigningKey(random) })
    keyring.addNameKey(cluster, random)
    readerOf(keyring, cluster, random)
    await keyring.save()
    await writeFile(join(draft, clusterFiles.genesis), genesis.signedGenesis)
    await writeFile(join(draft, clusterFiles.trustPolicy), encodeTrustPolicy(genesis.trustPolicy))
    for (const plan of plans) {
      const others = plans
        .filter((other) => other !== plan)
        .map(({ member, api, peers, host }) => ({
          peerId: toHex(member.peerId),
          peers: peersAddress(peers, host),
          api: apiUrl(api, host),
        }))
      const isForwarded = hosts?.[plan.number - 1]!.address !== undefined
      const node = { ...plan, others, isForwarded, join: false }
      if (hosts === undefined) await writeNodeFiles(draft, plan.number, { ...node, keys: plan.keys! })
      else await writeHostFolder(hostDirectory(draft, plan.number), node, genesis.signedGenesis)
    }
    const zones = plans.flatMap(({ member }, i) => {
      const zone = hosts?.[i]!.zone
      return zone === undefined ? [] : [[toHex(member.peerId), zone] as const]
    })
    if (zones.length > 0) await writeFile(join(draft, clusterFiles.zones), JSON.stringify(Object.fromEntries(zones)))
    const profile = formatProfile({
      directory: draft,
      name,
      endpoints: plans.map(({ api, host }) => apiUrl(api, host)),
      trustPolicyFile: join(draft, clusterFiles.trustPolicy),
      keyringFile: join(draft, clusterFiles.keyring),
      memoryFile: join(draft, clusterFiles.memory),
      client,
      token,
    })
    await writeFile(join(draft, clusterFiles.profile), profile)
    await moveIntoPlace(draft, target)
  } catch (error) {
    await rm(draft, { recursive: true, force: true })
    throw error
  }
  return readProfile(directory)
}

function founderHere(random: Random): Founder & { readonly keys: NodeKeys } {
  const keys = generateNodeKeys(random)
  const possession = (cluster: Uint8Array) => Promise.resolve(possessionOf(keys.answer, roles.answer, cluster))
  return { keys, member: cosignerMemberOf(keys), possession }
}

/** The host and ports of a replica. */
export interface Endpoint {
  readonly host?: string
  readonly api: number
  readonly peers: number
}

/** Every host has the same ports. A second replica behind one address gets the next ones. */
export function endpointsOn(addresses: readonly string[], basePort = defaultBasePort): Endpoint[] {
  return addresses.map((host, i) => {
    const api = basePort + addresses.slice(0, i).filter((other) => other === host).length
    return { host, api, peers: api + peerPortOffset }
  })
}

async function choosePorts(nodes: number, basePort = 0): Promise<Endpoint[]> {
  const count = Array.from({ length: nodes }, (_, i) => i)
  if (basePort === 0) {
    const ports = await freePorts(2 * nodes)
    return count.map((i) => ({ api: ports[i]!, peers: ports[nodes + i]! }))
  }
  const chosen = count.map((i) => ({ api: basePort + i, peers: basePort + peerPortOffset + i }))
  for (const port of chosen.flatMap(({ api, peers }) => [api, peers])) {
    const cause = await portProblem(port)
    if (cause === undefined) continue
    const message = `Port ${port} cannot be used (${cause.message}); choose others with --base-port.`
    throw new CipherlogError('ERR_LISTEN_ADDRESS_IN_USE', message, { cause, details: { port } })
  }
  return chosen
}

async function circuitsFor(mode: keyof typeof modes): Promise<Circuit[]> {
  const circuits = await bundledCircuits()
  return mode === 'production' ? circuits.filter((circuit) => !isDevelopment(circuit)) : circuits
}

/** The `.gitignore` of a deleted cluster does not count, and is removed. */
export async function requireEmpty(directory: string, option = '--dir'): Promise<void> {
  await removeLeftGitIgnore(directory)
  const names = (await unlessMissing(readdir(directory))) ?? []
  if (names.length > 0) {
    throw new CipherlogError('ERR_DIRECTORY', `${directory} is not empty; choose another folder with ${option}.`)
  }
}
