/** `cipherlog.toml`: the addresses of a cluster and the client's identity. It holds no secret. */
import { readFile } from 'node:fs/promises'
import { dirname, join, relative, resolve } from 'node:path'
import { CipherlogError, decodeAsciiFile, decodeFileText, fromHex, toHex, tomlProblem } from '@cipherlog/core'
import { parse, stringify, TomlError } from 'smol-toml'
import { z } from 'zod'
import type { TlsTrust } from './http2-session.ts'

/** Name of the file in a cluster's folder. */
const profileFile = 'cipherlog.toml'

const path = z.string().min(1)
const schema = z.strictObject({
  name: z.string().min(1),
  endpoints: z
    .array(z.string().regex(/^https:\/\/[^\s/]+$/, 'an endpoint looks like https://host:port'))
    .min(1)
    .max(64),
  trust_policy: path,
  keyring: path,
  memory: path,
  client: z.string().regex(/^[0-9a-f]{32}$/, 'a client id has 32 lowercase hex digits'),
  token: z.string().min(1).optional(),
  ca: path.optional(),
})

export interface Profile {
  /** The cluster directory; absolute, as are all paths here. */
  readonly directory: string
  /** Name of the cluster, as in its origin. */
  readonly name: string
  /** `https://host:port` of each replica. */
  readonly endpoints: readonly string[]
  readonly trustPolicyFile: string
  readonly keyringFile: string
  readonly memoryFile: string
  /** 16 bytes. */
  readonly client: Uint8Array
  /** The PKCS #11 URI of a hardware token or key service that keeps the signing keys. */
  readonly token?: string | undefined
  /**
   * For endpoints behind a proxy that ends TLS: a file with the PEM certificates of a CA, or `system` for the CAs that
   * Node trusts. Without it, replicas are authenticated by their own TLS keys.
   */
  readonly ca?: string | undefined
}

const systemCas = 'system'

/** How the endpoints of a profile are authenticated. @throws CipherlogError `ERR_FILE` if its `ca` cannot be used. */
export async function tlsOf({ ca: file }: Pick<Profile, 'ca'>): Promise<TlsTrust> {
  if (file === undefined) return { kind: 'pinned' }
  if (file === systemCas) return { kind: 'ca' }
  const advice = `correct \`ca\` in ${profileFile}`
  const ca = await readFile(file).then(decodeAsciiFile, (cause: unknown) => {
    throw new CipherlogError('ERR_FILE', `${file} cannot be read; ${advice}.`, { cause })
  })
  if (!ca.includes('CERTIFICATE-----'))
    throw new CipherlogError('ERR_FILE', `${file} has no PEM certificate; ${advice}.`)
  return { kind: 'ca', ca }
}

/** @throws CipherlogError `ERR_DIRECTORY` if there is no cluster in `directory`, or if its profile is wrong */
export async function readProfile(directory: string): Promise<Profile> {
  const file = join(directory, profileFile)
  const { name, endpoints, client, token, ca, ...paths } = parseProfile(file, await readText(file))
  return {
    directory: resolve(directory),
    name,
    endpoints,
    trustPolicyFile: resolve(directory, paths.trust_policy),
    keyringFile: resolve(directory, paths.keyring),
    memoryFile: resolve(directory, paths.memory),
    client: fromHex(client),
    token,
    ca: ca === undefined || ca === systemCas ? ca : resolve(directory, ca),
  }
}

async function readText(file: string): Promise<string> {
  try {
    return decodeFileText(await readFile(file)).text
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException
    const problem =
      code === 'ENOENT' || code === 'ENOTDIR'
        ? `There is no cluster in ${dirname(resolve(file))}; make one with \`cipherlog init\`, or name another folder.`
        : cause instanceof CipherlogError
          ? `${file} ${message}`
          : `${file} cannot be read: ${message}.`
    throw new CipherlogError('ERR_DIRECTORY', problem, { cause })
  }
}

function parseProfile(file: string, text: string): z.infer<typeof schema> {
  let toml: unknown
  try {
    toml = parse(text)
  } catch (cause) {
    if (!(cause instanceof TomlError)) throw cause
    throw new CipherlogError('ERR_DIRECTORY', `${file}:${cause.line}:${cause.column} ${tomlProblem(cause, text)}.`, {
      cause,
    })
  }
  const parsed = schema.safeParse(toml, { reportInput: true })
  if (parsed.success) return parsed.data
  const issue = parsed.error.issues[0]!
  const isMissing = issue.code === 'invalid_type' && issue.input === undefined
  const problem = isMissing ? 'is missing' : issue.message
  throw new CipherlogError('ERR_DIRECTORY', `${file}: ${issue.path.join('.') || 'the file'}: ${problem}.`)
}

/** The text of the profile; paths are written relative to its folder. */
export function formatProfile(profile: Profile): string {
  const inside = (file: string): string => relative(profile.directory, file)
  return stringify({
    name: profile.name,
    endpoints: [...profile.endpoints],
    trust_policy: inside(profile.trustPolicyFile),
    keyring: inside(profile.keyringFile),
    memory: inside(profile.memoryFile),
    client: toHex(profile.client),
    ...(profile.token === undefined ? {} : { token: profile.token }),
    ...(profile.ca === undefined ? {} : { ca: profile.ca === systemCas ? systemCas : inside(profile.ca) }),
  })
}
