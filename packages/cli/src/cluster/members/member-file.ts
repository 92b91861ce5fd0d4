/** What `cipherlog-node member` prints about a replica: the public values with which operators list it. */
import { CipherlogError, fromHex } from '@cipherlog/core'
import { z } from 'zod'
import { readText } from '../../files.ts'
import type { NewMember } from './change-members.ts'

const hex = (bytes: number) =>
  z.string().regex(new RegExp(`^[0-9a-f]{${2 * bytes}}$`), `expected ${bytes} bytes as hex`)
const memberSchema = z.strictObject({
  peerId: hex(16),
  tlsKey: hex(32),
  logKey: hex(32),
  cosignerKey: hex(32),
  answerKey: hex(32),
  answerPossession: hex(64),
})

/** @throws CipherlogError `ERR_FILE` */
export async function readMemberFile(file: string): Promise<Pick<NewMember, 'member' | 'answerPossession'>> {
  const parsed = memberSchema.safeParse(parseJson(await readText(file), file))
  if (!parsed.success) {
    const issue = parsed.error.issues[0]!
    throw new CipherlogError('ERR_FILE', `${file}: ${issue.path.join('.') || 'the file'}: ${issue.message}.`)
  }
  const { answerPossession, ...keys } = parsed.data
  return {
    member: {
      peerId: fromHex(keys.peerId),
      tlsKey: fromHex(keys.tlsKey),
      logKey: fromHex(keys.logKey),
      cosignerKey: fromHex(keys.cosignerKey),
      answerKey: fromHex(keys.answerKey),
    },
    answerPossession: fromHex(answerPossession),
  }
}

function parseJson(text: string, file: string): unknown {
  try {
    return JSON.parse(text)
  } catch (cause) {
    throw new CipherlogError('ERR_FILE', `${file} is not what \`cipherlog-node member\` prints.`, { cause })
  }
}
