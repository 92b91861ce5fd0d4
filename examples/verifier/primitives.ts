/** Refusals, hashes, Merkle trees (RFC 6962) and the rule for Ed25519 of docs/reference/protocol.md "Signatures". */
import { createHash, createPublicKey, verify } from 'node:crypto'

export class Refusal extends Error {
  /** The section of docs/reference/verification.md whose rule the input breaks. */
  readonly step: string

  constructor(step: string, message: string, options?: ErrorOptions) {
    super(message, options)
    this.step = step
  }
}

export type Check = (holds: unknown, problem: string) => asserts holds

export const checksOf =
  (step: string): Check =>
  (holds, problem) => {
    if (!holds) throw new Refusal(step, problem)
  }

export const hex = (bytes: Buffer): string => bytes.toString('hex')
export const areDistinct = (items: readonly unknown[]): boolean => new Set(items).size === items.length

export function sha256(...parts: (Buffer | string)[]): Buffer {
  return parts.reduce((hash, part) => hash.update(part), createHash('sha256')).digest()
}

export const labelled = (label: string, bytes: Buffer): Buffer =>
  Buffer.concat([Buffer.from(`cipherlog/v1/${label}\0`), bytes])

/** Node skips characters that are not base64, so the bytes are encoded again and compared. */
export function fromBase64(text: string): Buffer {
  const bytes = Buffer.from(text, 'base64')
  if (bytes.toString('base64') !== text) throw new Refusal('encoding', 'A text is not canonical base64.')
  return bytes
}

export interface Tree {
  readonly treeSize: number
  readonly rootHash: Buffer
}

export const isSameTree = (a: Tree, b: Tree | undefined): boolean =>
  a.treeSize === b?.treeSize && a.rootHash.equals(b.rootHash)
export const isFork = (a: Tree, b: Tree | undefined): boolean => a.treeSize === b?.treeSize && !isSameTree(a, b)

function leftSizeOf(size: number): number {
  let left = 1
  while (2 * left < size) left *= 2
  return left
}

export function merkleRoot(leaves: readonly Buffer[]): Buffer {
  if (leaves.length <= 1) return leaves[0] === undefined ? sha256() : sha256('\x00', leaves[0])
  const left = leftSizeOf(leaves.length)
  return sha256('\x01', merkleRoot(leaves.slice(0, left)), merkleRoot(leaves.slice(left)))
}

export function verifyInclusion(leaf: Buffer, leafIndex: number, path: readonly Buffer[], tree: Tree): void {
  const check: Check = checksOf('inclusion')
  const siblings = [...path]
  const rootOf = (index: number, size: number): Buffer => {
    if (size === 1) return merkleRoot([leaf])
    const [sibling, left] = [siblings.pop(), leftSizeOf(size)]
    check(sibling?.length === 32, 'The path lacks a hash.')
    return index < left
      ? sha256('\x01', rootOf(index, left), sibling)
      : sha256('\x01', sibling, rootOf(index - left, size - left))
  }
  check(leafIndex < tree.treeSize, 'The leaf lies beyond the tree.')
  const root = rootOf(leafIndex, tree.treeSize)
  check(root.equals(tree.rootHash) && siblings.length === 0, 'The path leads to another root.')
}

const p = 2n ** 255n - 19n
const order = 2n ** 252n + 27742317777372353535851937790883648493n
const littleEndian = (bytes: Buffer): bigint => BigInt(`0x${hex(Buffer.from(bytes.toReversed()))}`)
const validKeys = new Set<string>()

/**
 * Whether a key is a point of prime order, which OpenSSL does not check. The ladder of RFC 7748 §5 multiplies the
 * corresponding point u = (1 + y) / (1 − y) by the order. A y without a point maps to the twist, which has no such order.
 */
export function isValidKey(key: Buffer): boolean {
  const y = littleEndian(key) % 2n ** 255n
  if (y === 1n || y >= p - 1n) return false
  if (validKeys.has(hex(key))) return true
  type Point = readonly [x: bigint, z: bigint]
  const double = ([x, z]: Point): Point => [
    (x * x - z * z) ** 2n % p,
    (4n * x * z * (x * x + 486662n * x * z + z * z)) % p,
  ]
  const add = ([x1, z1]: Point, [x2, z2]: Point): Point => [
    ((1n - y) * (x1 * x2 - z1 * z2) ** 2n) % p,
    ((1n + y) * (x1 * z2 - z1 * x2) ** 2n) % p,
  ]
  let low: Point = [1n, 0n]
  let high: Point = [1n + y, 1n - y]
  for (const bit of order.toString(2)) {
    ;[low, high] = bit === '1' ? [add(low, high), double(high)] : [double(low), add(low, high)]
  }
  if (low[1] === 0n) validKeys.add(hex(key))
  return low[1] === 0n
}

export function isSignature(key: Buffer, message: Buffer, signature: Buffer): boolean {
  if (littleEndian(signature.subarray(0, 32)) === 1n || !isValidKey(key)) return false
  const jwk = { kty: 'OKP', crv: 'Ed25519', x: key.toString('base64url') }
  return verify(null, message, createPublicKey({ format: 'jwk', key: jwk }), signature)
}

export function hasSigned(key: Buffer, label: string, bytes: Buffer, signature: Buffer): boolean {
  return isSignature(key, labelled(label, sha256(bytes)), signature)
}
