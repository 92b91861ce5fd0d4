/** The output of `cipherlog-node member`: the public values with which operators list a replica. */
import { UsageError } from '@cipherlog/common/exit-codes'
import { readText } from '@cipherlog/common/files'
import { CipherlogError, fromHex } from '@cipherlog/core'
import type { CosignerMember } from '@cipherlog/format'
import { z } from 'zod'
import type { NewMember } from './change-members.ts'

const hex = (bytes: number) =>
  z
    .string()
    .regex(new RegExp(`^[0-9a-f]{${2 * bytes}}$`), `expected ${bytes} bytes as hex`)
    .transform((text) => fromHex(text))
const keysSchema = z.strictObject({
  peerId: hex(16),
  tlsKey: hex(32),
  logKey: hex(32),
  cosignerKey: hex(32),
  answerKey: hex(32),
})
const memberSchema = keysSchema.extend({ answerPossession: hex(64) })

export type DescribedMember = Pick<NewMember, 'member' | 'answerPossession'>

/** @throws CipherlogError `ERR_FILE` */
export async function readMemberFile(file: string): Promise<DescribedMember> {
  return parseMember(await readText(file), file)
}

/** @param source - names the text in errors. @throws CipherlogError `ERR_FILE` */
export function parseMember(text: string, source: string): DescribedMember {
  const { answerPossession, ...member } = parse(memberSchema, text, source)
  return { member, answerPossession }
}

/** As {@link parseMember}, for the output that names no cluster. */
export const parseKeys = (text: string, source: string): CosignerMember => parse(keysSchema, text, source)

function parse<T>(schema: z.ZodType<T>, text: string, source: string): T {
  const parsed = schema.safeParse(parseJson(text, source))
  if (parsed.success) return parsed.data
  const issue = parsed.error.issues[0]!
  throw new CipherlogError('ERR_FILE', `${source}: ${issue.path.join('.') || 'the file'}: ${issue.message}.`)
}

function parseJson(text: string, source: string): unknown {
  try {
    return JSON.parse(text)
  } catch (cause) {
    throw new CipherlogError('ERR_FILE', `${source} is not what \`cipherlog-node member\` prints.`, { cause })
  }
}

/** The addresses are checked before they are written to the log, because the other replicas will use them. */
export async function requireReachable(peers: string, api: string): Promise<void> {
  const { isWildcard, parseAddress } = await import('@cipherlog/server')
  const address = parseAddress(peers)
  if (address === undefined || address.port === 0 || isWildcard(address.host)) {
    throw new UsageError(
      `--peers-address ${peers} is not an address that other replicas can connect to; give host:port, such as 10.0.0.4:7444.`,
    )
  }
  const url = URL.canParse(api) ? new URL(api) : undefined
  if (url?.protocol !== 'https:' || isWildcard(url.hostname.replace(/^\[|\]$/g, ''))) {
    throw new UsageError(
      `--api ${api} is not a URL that clients can connect to; give https://host:port, such as https://10.0.0.4:7443.`,
    )
  }
}
