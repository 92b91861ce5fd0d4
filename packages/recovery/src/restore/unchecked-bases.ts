/**
 * Remembers the bases at which a fast restore has begun, until `backup test` has compared them with a replay. The backup's own files
 * cannot tell, because an attacker who has falsified a base could remove it afterwards.
 */
import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { RescuePlan } from '../rescued-logs/index.ts'
import { replaceContent } from '@cipherlog/common/files'
import { CipherlogError, decode, fromBase64 } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import { baseStatement, type BaseStatement } from '@cipherlog/format/base'
import { unlessInvalid } from '../rescued-logs/trail-copy.ts'

/** Each line has the generation that rests on a base, and the base's statement in base64. */
export const uncheckedFile = (directory: string): string => join(directory, 'unchecked-bases')

async function linesIn(directory: string): Promise<string[]> {
  return ((await unlessMissing(readFile(uncheckedFile(directory), 'utf8'))) ?? '').split(/\r?\n/).filter(Boolean)
}

/** @param restored - the generation of the sources. */
export async function recordBases(
  directory: string,
  { restored, generation }: { readonly restored: number; readonly generation: number },
  plan: RescuePlan | undefined,
): Promise<void> {
  const used = (plan?.logs ?? []).flatMap(({ base }) => (base === undefined ? [] : `${generation} ${base.statement}`))
  // A replay of everything depends on no base.
  if (used.length === 0) return forgetBases(directory)
  const inherited = (await linesIn(directory)).filter((line) => parseInt(line) <= restored)
  await replaceContent(uncheckedFile(directory), `${[...inherited, ...used].join('\n')}\n`)
}

export const forgetBases = (directory: string): Promise<void> => rm(uncheckedFile(directory), { force: true })

/** @throws CipherlogError `ERR_FILE` */
export async function uncheckedBases(directory: string): Promise<BaseStatement[]> {
  return (await linesIn(directory)).map((line) => {
    const statement = unlessInvalid(() => decode(baseStatement, fromBase64(line.split(' ')[1] ?? '')))
    if (statement !== undefined) return statement
    const message = `${uncheckedFile(directory)} is damaged. Remove it, and test the backup from which the cluster was restored.`
    throw new CipherlogError('ERR_FILE', message)
  })
}
