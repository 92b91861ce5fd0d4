/** Compares a body with the digests in its headers (RFC 9530). The agent takes no encoding, so both headers cover the same bytes. */
import { createHash } from 'node:crypto'
import type { IncomingMessage } from 'node:http'
import { RequestError } from './errors.ts'

export const digestHeaders = ['content-digest', 'repr-digest'] as const

const algorithms = new Map(Object.entries({ 'sha-256': 'sha256', 'sha-512': 'sha512', sha: 'sha1', md5: 'md5' }))

export class DigestCheck {
  /** By algorithm, so that a header cannot multiply the work. */
  readonly #hashes = new Map<string, ReturnType<typeof createHash>>()
  readonly #claims: { readonly header: string; readonly algorithm: string; readonly digest: Buffer }[] = []

  /** @throws RequestError if a header has no digest that the agent can check. */
  constructor({ headers }: IncomingMessage) {
    for (const header of digestHeaders.filter((name) => name in headers)) {
      const members = String(headers[header]).matchAll(/(?:^|,)\s*([\w-]+)=:([\w+/=]*):/g)
      const known = [...members].filter(([, name]) => algorithms.has(name!.toLowerCase()))
      if (known.length === 0)
        throw new RequestError(400, `The agent cannot check the header ${header}. Write it as sha-256=:BASE64:.`)
      for (const [, name, base64] of known) {
        const algorithm = algorithms.get(name!.toLowerCase())!
        this.#hashes.set(algorithm, createHash(algorithm))
        this.#claims.push({ header, algorithm, digest: Buffer.from(base64!, 'base64') })
      }
    }
  }

  update(chunk: Uint8Array): this {
    for (const hash of this.#hashes.values()) hash.update(chunk)
    return this
  }

  /** @throws RequestError unless the chunks have every digest. */
  finish(): void {
    const wrong = this.#claims.find(
      ({ algorithm, digest }) => !digest.equals(this.#hashes.get(algorithm)!.copy().digest()),
    )
    if (wrong !== undefined)
      throw new RequestError(
        400,
        `The body does not match its header ${wrong.header}, and is not stored. Send it again.`,
      )
  }
}
