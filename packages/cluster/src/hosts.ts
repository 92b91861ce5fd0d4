/**
 * The hosts of new replicas, as a person names them: on the command line, or in a file with a line for each:
 *
 *     # name             where it fails with others   if others do not reach it by its name
 *     node1.example.org  zone=fra
 *     node2.example.org  zone=ams                     address=203.0.113.7
 */
import { isIP, isIPv6 } from 'node:net'
import { UsageError } from '@cipherlog/common/exit-codes'
import { readText } from '@cipherlog/common/files'
import { cosignersMax } from '@cipherlog/format'

export interface Host {
  /** A name in lower case, or an IP address. */
  readonly name: string
  /** Where clients and the other replicas reach it, such as its router. Default: by its name. */
  readonly address?: string
  /** Hosts of one zone may fail together. */
  readonly zone?: string
}

const zoneCharactersMax = 64

/** A name or an address that others can connect to, without a port. One host has one spelling. */
export function hostArgument(text: string): string {
  const address = text.replace(/^\[(.*)\]$/, '$1')
  // The number of an interface, as in fe80::1%eth0, means nothing on other hosts.
  if (isIPv6(address) && !address.includes('%')) return new URL(`http://[${address}]`).hostname.slice(1, -1)
  const isName = /^[a-zA-Z0-9]([a-zA-Z0-9.-]{0,251}[a-zA-Z0-9])?$/.test(text) && !/^[0-9.]+$/.test(text)
  if (isName || isIP(text) === 4) return text.toLowerCase()
  throw new UsageError(
    `${JSON.stringify(text)} is not a valid host; give a name or an IP address that the other hosts and clients reach, without a port.`,
  )
}

/** @param text - hosts separated by commas, or `@` and a file. @throws UsageError, CipherlogError `ERR_FILE` */
export async function parseHosts(text: string): Promise<Host[]> {
  if (text.startsWith('@')) return parseHostsFile(await readText(text.slice(1)), text.slice(1))
  return hostList(text).map((name) => ({ name }))
}

/** Parses hosts that are separated by commas. */
export const hostList = (text: string): string[] => text.split(',').map((name) => hostArgument(name.trim()))

/** @param file - its name, for errors. */
export function parseHostsFile(text: string, file: string): Host[] {
  const hosts = text.split(/\r\n|\r|\n/).flatMap((line, i) => {
    const [name, ...rest] = line
      .replace(/#.*/, '')
      .split(/\s+/)
      .filter((word) => word !== '')
    if (name === undefined) return []
    try {
      return [{ name: hostArgument(name), ...parseSettings(rest) }]
    } catch (error) {
      if (!(error instanceof UsageError)) throw error
      throw new UsageError(`${file}:${i + 1}: ${error.message}`)
    }
  })
  if (hosts.length === 0) throw new UsageError(`${file} names no host.`)
  return hosts
}

function parseSettings(words: readonly string[]): Omit<Host, 'name'> {
  const settings: { address?: string; zone?: string } = {}
  for (const word of words) {
    const [, key, value] = /^(zone|address)=(.+)$/i.exec(word) ?? []
    const name = key?.toLowerCase() as keyof typeof settings | undefined
    if (name === undefined || settings[name] !== undefined) {
      throw new UsageError(`${JSON.stringify(word)} is not expected; after the host come zone=… and address=….`)
    }
    settings[name] = name === 'address' ? hostArgument(value!) : zoneArgument(value!)
  }
  return settings
}

export function zoneArgument(text: string): string {
  if (text !== '' && text.length <= zoneCharactersMax) return text
  throw new UsageError(`A zone has 1 to ${zoneCharactersMax} characters.`)
}

/**
 * @param nodes - value of `--nodes`, if it was given.
 * @throws UsageError if there are too many hosts, if one is listed twice, if their number differs from that of the nodes,
 *   or if other machines cannot connect to one.
 */
export async function requireHosts(hosts: readonly Host[], nodes: number | undefined): Promise<void> {
  if (nodes !== undefined && nodes !== hosts.length) {
    throw new UsageError(`--nodes ${nodes} does not fit ${hosts.length} hosts; leave out --nodes.`)
  }
  if (hosts.length > cosignersMax) throw new UsageError(`A cluster has at most ${cosignersMax} replicas.`)
  const names = hosts.map(({ name }) => name)
  const twice = names.find((name, i) => names.indexOf(name) !== i)
  if (twice !== undefined) {
    throw new UsageError(`${twice} is listed twice; give each replica a host of its own, or they fail together.`)
  }
  const { isWildcard } = await import('@cipherlog/server')
  const wildcard = hosts.flatMap(({ name, address = name }) => address).find(isWildcard)
  if (wildcard !== undefined) {
    throw new UsageError(
      `${wildcard} is a wildcard address, to which nobody can connect; give the address that others reach.`,
    )
  }
}
