/**
 * Credentials for a bucket, from the variables or the file that other programs for S3 read. No other source is asked: a role
 * needs a credentials file that another program renews.
 */
import { readFile } from 'node:fs/promises'
import { homedir } from 'node:os'
import path from 'node:path'
import { decodeAsciiFile } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'

export interface S3Credentials {
  readonly region: string
  readonly accessKeyId: string
  readonly secretAccessKey: string
  /** Belongs to temporary credentials. */
  readonly sessionToken?: string | undefined
}

/** Reads them again on each call, so that renewed credentials need no restart. The variables take precedence over the file. */
export async function readCredentials(env: NodeJS.ProcessEnv = process.env): Promise<S3Credentials> {
  const region = env.AWS_REGION ?? env.AWS_DEFAULT_REGION ?? 'us-east-1'
  const from = (valueOf: (name: string) => string | undefined): S3Credentials | undefined => {
    const [accessKeyId, secretAccessKey] = [valueOf('aws_access_key_id'), valueOf('aws_secret_access_key')]
    if (!accessKeyId || !secretAccessKey) return undefined
    return { region, accessKeyId, secretAccessKey, sessionToken: valueOf('aws_session_token') || undefined }
  }
  const fromVariables = from((name) => env[name.toUpperCase()])
  if (fromVariables !== undefined) return fromVariables
  const file = env.AWS_SHARED_CREDENTIALS_FILE ?? path.join(homedir(), '.aws', 'credentials')
  const name = env.AWS_PROFILE ?? 'default'
  const profile = profileIn((await unlessMissing(readFile(file).then(decodeAsciiFile))) ?? '', name)
  const fromFile = from((key) => profile.get(key))
  if (fromFile !== undefined) return fromFile
  throw new Error(`AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are not set, and ${file} has no profile ${name}`)
}

/** The values of a section of an INI file. */
function profileIn(text: string, name: string): Map<string, string> {
  const values = new Map<string, string>()
  let section = ''
  for (const line of text.split(/\r?\n/)) {
    const [, header] = /^\s*\[\s*(.*?)\s*\]\s*$/.exec(line) ?? []
    if (header !== undefined) section = header
    const [, key, value] = /^\s*([\w]+)\s*=\s*(.*?)\s*$/.exec(line) ?? []
    if (section === name && key !== undefined) values.set(key, value!)
  }
  return values
}
