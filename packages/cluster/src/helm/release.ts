/** A release of the Helm chart (deploy/helm/cipherlog), and the names that the chart gives to its parts. */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { CipherlogError, decodeFileText } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import { z } from 'zod'
import { clusterFiles } from '../layout.ts'

export const apiPort = 7443
export const peersPort = 7543

/** Also keeps a name from being read as an option of kubectl. */
const label = z.string().regex(/^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$/)
export const releaseSchema = z.strictObject({ context: z.string().min(1), namespace: label, name: label })
export type Release = Readonly<z.infer<typeof releaseSchema>>

export const podOf = ({ name }: Release, ordinal: number): string => `${name}-${ordinal}`
export const volumeOf = (release: Release, ordinal: number): string => `data-${podOf(release, ordinal)}`
export const hostOf = (release: Release, ordinal: number): string =>
  `${podOf(release, ordinal)}.${release.name}.${release.namespace}.svc`
export const peersOf = (release: Release, ordinal: number): string => `${hostOf(release, ordinal)}:${peersPort}`

/** @param address - a host, with or without a port. @returns undefined unless it names a pod of the release. */
export function ordinalAt(release: Release, address: string): number | undefined {
  const [host] = address.split(':')
  const ordinal = Number(/^[^.]*-(\d{1,4})\./.exec(address)?.[1] ?? 0)
  return host === hostOf(release, ordinal) ? ordinal : undefined
}

/** The release of a cluster directory; undefined if it has none. @throws CipherlogError `ERR_DIRECTORY` */
export async function readRelease(directory: string): Promise<Release | undefined> {
  const file = join(directory, clusterFiles.release)
  const bytes = await unlessMissing(readFile(file))
  if (bytes === undefined) return undefined
  try {
    return releaseSchema.parse(JSON.parse(decodeFileText(bytes).text))
  } catch (cause) {
    const message = `${file} must be a JSON object with the context, namespace and name of a Helm release.`
    throw new CipherlogError('ERR_DIRECTORY', message, { cause })
  }
}

export const scopeOf = ({ context, namespace }: Release): string[] => [
  `--context=${context}`,
  `--namespace=${namespace}`,
]
