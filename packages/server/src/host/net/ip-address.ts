/** IP addresses as bytes. An IPv6 address has many spellings as text (RFC 4291 §2.2). */
import { isIPv4, isIPv6 } from 'node:net'

/** 4 or 16 bytes in network order, without the zone of a link-local address. Undefined if the text is no address. */
export function ipBytes(address: string): Uint8Array | undefined {
  if (isIPv4(address)) return new Uint8Array(address.split('.').map(Number))
  if (!isIPv6(address)) return undefined
  const [head, tail] = address.replace(/%.*$/, '').split('::').map(bytesOf)
  const bytes = new Uint8Array(16)
  bytes.set(head!)
  if (tail !== undefined) bytes.set(tail, 16 - tail.length)
  return bytes
}

/** Groups of hexadecimal digits, the last two perhaps as an IPv4 address. */
function bytesOf(groups: string): number[] {
  if (groups === '') return []
  return groups.split(':').flatMap((group) => {
    if (group.includes('.')) return group.split('.').map(Number)
    const value = parseInt(group, 16)
    return [value >> 8, value & 0xff]
  })
}
