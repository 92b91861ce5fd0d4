/**
 * The addresses at which others reach this replica: the advertised ones, or else those on which it listens.
 *
 * Invariant: a wildcard such as `0.0.0.0` or `::` is never handed out, since no other host can connect to it. If no
 * better address is known the field is empty, and the node's log names the setting to change.
 */
import { formatAddress, isWildcard, parseAddress, type Address, type NodeConfig } from './config.ts'

/** The bound addresses; absent until the sockets are bound. */
export interface BoundAddresses {
  api?: Address
  peers?: Address
}

type Settings = Pick<NodeConfig, 'listen' | 'advertise'>

/** Base URL of this replica's API for clients; empty if none is known. */
export function advertisedApi({ advertise }: Settings, { api }: BoundAddresses): string {
  return advertise?.api ?? (api === undefined || isWildcard(api.host) ? '' : urlOf(api))
}

/**
 * `host:port` for the other replicas; empty if none is known.
 * @param named - the address in the log, such as that of a replica that was added with one.
 */
export function advertisedPeers({ advertise }: Settings, { peers }: BoundAddresses, named = ''): string {
  if (advertise?.peers !== undefined) return formatAddress(advertise.peers)
  if (named !== '') return named
  return peers === undefined || isWildcard(peers.host) ? '' : formatAddress(peers)
}

/** The URL at which this host itself reaches an address that it listens on. */
export const localUrl = (address: Address): string => urlOf(localOf(address))

export function localOf({ host, port }: Address): Address {
  if (!isWildcard(host)) return { host, port }
  return { host: host.includes(':') ? '::1' : '127.0.0.1', port }
}

/**
 * The addresses of a node according to its configuration, whether it runs or not: `api` and `peers` for others, `localApi`
 * and `localPeers` for this host.
 */
export function configuredAddresses({ listen, advertise }: Settings): {
  readonly api: string
  readonly peers: string
  readonly localApi: string
  readonly localPeers: string
} {
  const localApi = localUrl(listen.api)
  const localPeers = formatAddress(localOf(listen.peers))
  return {
    localApi,
    api: advertise?.api ?? localApi,
    peers: advertise?.peers === undefined ? localPeers : formatAddress(advertise.peers),
    localPeers,
  }
}

/** One sentence for each setting that is missing for others to reach this replica. */
export function missingAddresses({ listen, advertise }: Settings): string[] {
  const sentence = (kind: 'api' | 'peers', who: string): string =>
    `listen.${kind} is ${formatAddress(listen[kind])}, every address of this host, so ${who} are not told where to connect; set advertise.${kind}`
  return [
    ...(isWildcard(listen.api.host) && advertise?.api === undefined ? [sentence('api', 'clients')] : []),
    ...(isWildcard(listen.peers.host) && advertise?.peers === undefined ? [sentence('peers', 'other replicas')] : []),
  ]
}

/** An address or URL from another replica, or an empty text if it names no host. */
export function unlessWildcard(address: string): string {
  const { host } = parseAddress(address.replace(/^https:\/\//, '')) ?? { host: '' }
  return isWildcard(host) ? '' : address
}

const urlOf = (address: Address): string => `https://${formatAddress(address)}`
