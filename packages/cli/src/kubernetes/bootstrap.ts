/** Starts a generation of a cluster in the pods of a release: the first one, or the one after a restore. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { readProfile } from '@cipherlog/client/profile'
import { requireEmpty } from '@cipherlog/cluster/create-cluster'
import { apiPort, hostOf, podOf, volumeOf } from '@cipherlog/cluster/helm/release'
import { clusterFiles, hostDirectory } from '@cipherlog/cluster/layout'
import { parseKeys, parseMember } from '@cipherlog/cluster/members/member-file'
import { UsageError } from '@cipherlog/common/exit-codes'
import { writeNew } from '@cipherlog/common/files'
import { CipherlogError } from '@cipherlog/core'
import { cosignersMax } from '@cipherlog/format'
import { initCluster, type InitOptions } from '../session/init-cluster.ts'
import { problemOf, registerIfNew } from '../session/await-quorum.ts'
import type { Context } from '../session/context.ts'
import { requireConsent, showRequests, type Consent } from './consent.ts'
import type { Pod, Pods } from './pods.ts'

/** Creates the cluster directory, with a genesis that lists the keys of the waiting pods. */
export async function bootstrap(
  context: Context,
  pods: Pods,
  options: Pick<InitOptions, 'name' | 'mode'> & Consent,
): Promise<void> {
  const { release } = pods
  await requireEmpty(context.directory)
  const all = await allPods(context, pods)
  if (all.length < 1 || all.length > cosignersMax) {
    throw new UsageError(`A cluster starts with 1 to ${cosignersMax} nodes, and the release has ${all.length}.`)
  }
  const founders = []
  for (const pod of all) {
    if (!pod.isWaiting) {
      const message = `Pod ${pod.name} belongs to a cluster already; name the directory of that cluster with --dir.`
      throw new CipherlogError('ERR_KUBERNETES', message)
    }
    const source = `The request of pod ${pod.name}`
    const possession = async (cluster: Uint8Array) =>
      parseMember(await pods.request(pod, cluster), source).answerPossession
    founders.push({ pod, kind: 'add' as const, member: parseKeys(await pods.request(pod), source), possession })
  }
  showRequests(context, release, founders)
  await requireConsent(context, options, `Create ${options.name} with these nodes?`)
  const hosts = all.map(({ ordinal, zone }) => ({ name: hostOf(release, ordinal), ...(zone && { zone }) }))
  await initCluster(
    context,
    { name: options.name, mode: options.mode, nodes: all.length, basePort: apiPort, founders },
    hosts,
  )
  await writeNew(join(context.directory, clusterFiles.release), `${JSON.stringify(release, undefined, 2)}\n`)
}

/** Moves the folders that {@link bootstrap} or `cipherlog restore` has left to their pods, and waits for a quorum. */
export async function start(context: Context, pods: Pods): Promise<void> {
  const { directory, output } = context
  const { release } = pods
  const { endpoints } = await readProfile(directory)
  const ordinals = [...endpoints.keys()].filter((ordinal) => existsSync(hostDirectory(directory, ordinal + 1)))
  if (ordinals.length > 0) {
    const all = await allPods(context, pods)
    for (const ordinal of ordinals) {
      const [pod, host] = [podOf(release, ordinal), hostOf(release, ordinal)]
      if (endpoints[ordinal] !== `https://${host}:${apiPort}`) {
        throw new UsageError(
          `Node ${ordinal + 1} was created for ${endpoints[ordinal]}; restore again, and list ${host} instead in --hosts.`,
        )
      }
      if (all[ordinal]?.isWaiting !== true) {
        const message = `The restore needs pod ${pod} with an empty volume. If it has its old one, run \`kubectl delete pvc/${volumeOf(release, ordinal)} pod/${pod}\`.`
        throw new CipherlogError('ERR_KUBERNETES', message, { details: { pod } })
      }
    }
    output.progress('Starting the nodes …')
    for (const ordinal of ordinals) await pods.deliver(all[ordinal]!, hostDirectory(directory, ordinal + 1))
    await allPods(context, pods)
  }
  output.progress('Waiting for a quorum …')
  const problem = await problemOf(() => registerIfNew(context), new AbortController().signal)
  if (problem !== undefined) throw problem
}

async function allPods({ output }: Context, pods: Pods): Promise<readonly Pod[]> {
  output.progress('Waiting for the pods …')
  const { pods: all, absent } = await pods.list()
  if (absent.length === 0) return all
  throw absentPods(absent)
}

export function absentPods(absent: readonly string[]): CipherlogError {
  const message = `These pods have not started: ${absent.join(', ')}. \`kubectl describe pod ${absent[0]}\` says why. Repeat this command afterwards.`
  return new CipherlogError('ERR_TIMEOUT', message, { details: { absent: [...absent] } })
}
