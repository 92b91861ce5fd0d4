/**
 * The pods and volumes of a release, through kubectl. A new pod makes its keys in `/data/new.keys`, and waits in its
 * init container until the folder `/data/node` appears (deploy/helm/cipherlog/templates/nodes.yaml).
 *
 * The owner of Kubernetes controls every answer. Names and addresses therefore come from the release, never from a pod.
 */
import { execFile } from 'node:child_process'
import { rm } from 'node:fs/promises'
import { basename, dirname } from 'node:path'
import { hostOf, podOf, scopeOf, volumeOf, type Release } from '@cipherlog/cluster/helm/release'
import { CipherlogError, pollUntil, systemClock, toHex } from '@cipherlog/core'
import { z } from 'zod'

/** Time for pods to get a volume and an image, and to start. */
export const startLimits = { msMax: 180_000, pollMs: 1_000 }
const outputBytesMax = 16_777_216
const complaintCharactersMax = 500
/** As in the chart's values.schema.json. */
const nodesMax = 64
const zoneLabel = 'topology.kubernetes.io/zone'
/** The chart refuses to stop a pod whose volume has this annotation. */
const memberMark = 'cipherlog/member'

/** A folder of the follower's own volume. No release can have its name (deploy/helm/cipherlog/templates/follow.yaml). */
const followerKeys = '/followed/.node'

const name = z.string().regex(/^[A-Za-z0-9][\w.-]{0,252}$/)
const labels = z
  .object({
    [zoneLabel]: z
      .string()
      .regex(/^[\w.-]{0,63}$/)
      .optional(),
  })
  .default({})
const containers = z.array(z.object({ name, state: z.object({ running: z.object({}).optional() }) })).default([])
const setSchema = z.object({ spec: z.object({ replicas: z.int().min(0).max(nodesMax) }) })
const nodeSchema = z.object({ metadata: z.object({ labels }) })
const podsSchema = z.object({
  items: z.array(
    z.object({
      metadata: z.object({ name, labels, deletionTimestamp: z.string().optional() }),
      spec: z.object({ nodeName: name.optional() }),
      status: z.object({ initContainerStatuses: containers, containerStatuses: containers }),
    }),
  ),
})

export interface Pod {
  readonly ordinal: number
  readonly name: string
  /** It has keys and no folder, so its node has never run. */
  readonly isWaiting: boolean
  readonly zone: string | undefined
}

/** @returns its output. @throws CipherlogError `ERR_KUBERNETES` */
export function kubectl(args: readonly string[], cwd?: string, input?: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const { stdin } = execFile('kubectl', args, { cwd, maxBuffer: outputBytesMax }, (cause, stdout, stderr) => {
      if (cause === null) return resolve(stdout)
      const why = stderr.trim().slice(-complaintCharactersMax) || cause.message
      const message = cause.code === 'ENOENT' ? 'This command needs kubectl in PATH.' : `kubectl failed: ${why}`
      reject(new CipherlogError('ERR_KUBERNETES', message, { cause }))
    })
    // If kubectl ends without reading, its exit code and its complaint say more than the broken pipe.
    stdin!.on('error', () => undefined).end(input)
  })
}

export class Pods {
  readonly release: Release
  readonly #kubectl: typeof kubectl

  constructor(release: Release, run = kubectl) {
    this.release = release
    this.#kubectl = (args, cwd, input) => run([...scopeOf(release), ...args], cwd, input)
  }

  /** Waits until every pod runs or waits for approval. `absent` has the names of those that did neither in time. */
  async list(limits = startLimits): Promise<{ readonly pods: readonly Pod[]; readonly absent: readonly string[] }> {
    const { release } = this
    const { replicas } = (await this.#get(setSchema, `statefulset/${release.name}`)).spec
    const names = Array.from({ length: replicas }, (_, ordinal) => podOf(release, ordinal))
    const found = new Map<string, Pod>()
    await pollUntil(systemClock, limits, async () => {
      const { items } = await this.#get(podsSchema, 'pods', `--selector=app.kubernetes.io/instance=${release.name}`)
      for (const { metadata, spec, status } of items) {
        const { name } = metadata
        if (!names.includes(name) || found.has(name) || metadata.deletionTimestamp !== undefined) continue
        const isRunning = runs(status.containerStatuses, 'node')
        if (!isRunning && !(runs(status.initContainerStatuses, 'keys') && (await this.#hasAsked(name)))) continue
        const zone = metadata.labels[zoneLabel] ?? (await this.#zoneOf(spec.nodeName))
        found.set(name, { ordinal: names.indexOf(name), name, isWaiting: !isRunning, zone: zone || undefined })
      }
      return found.size === replicas
    })
    return { pods: names.flatMap((name) => found.get(name) ?? []), absent: names.filter((name) => !found.has(name)) }
  }

  /** The output of `cipherlog-node member` in a pod. @param cluster - adds the proof of possession for this cluster. */
  request({ name, isWaiting }: Pod, cluster?: Uint8Array): Promise<string> {
    const [container, keys] = isWaiting ? ['keys', '/data/new.keys'] : ['node', '/data/node/node.keys']
    const proof = cluster === undefined ? [] : ['--cluster', toHex(cluster)]
    return this.#exec(name, container, ['cipherlog-node', 'member', '--keys', keys, ...proof])
  }

  /**
   * Moves a folder to a waiting pod, whose node then starts. The copy here is deleted first. So no interruption can give
   * one folder to two volumes, on which a replica could vote twice.
   */
  async deliver({ name, ordinal }: Pod, folder: string): Promise<void> {
    await this.#kubectl(['annotate', '--overwrite', 'pvc', volumeOf(this.release, ordinal), `${memberMark}=true`])
    await this.#exec(name, 'keys', ['rm', '-rf', '/data/incoming'])
    // kubectl would read a colon in the path as the name of a pod.
    await this.#kubectl(['cp', '--container=keys', basename(folder), `${name}:/data/incoming`], dirname(folder))
    await rm(folder, { recursive: true })
    // Only the folder of a restore brings its own keys.
    const start =
      'cd /data && { [ -e incoming/node.keys ] || cp -p new.keys incoming/node.keys; } && sync -f . && mv -T incoming node'
    await this.#exec(name, 'keys', ['sh', '-c', start])
  }

  /**
   * Copies the keys and settings of the first node to the volume of the continuous backup, which authenticates as that node.
   * They pass through the memory of this process, and touch no disk here.
   * @returns the follower's pod; undefined if the release has no follower that takes keys.
   */
  async equipFollower(limits = startLimits): Promise<string | undefined> {
    const { release } = this
    const selector = `--selector=app.kubernetes.io/instance=${release.name},cipherlog/takes-keys`
    if ((await this.#kubectl(['get', 'deployments', selector, '--output=name'])).trim() === '') return undefined
    let follower: string | undefined
    await pollUntil(systemClock, limits, async () => {
      const { items } = await this.#get(podsSchema, 'pods', selector)
      follower = items.find(
        ({ metadata, status }) => metadata.deletionTimestamp === undefined && runs(status.containerStatuses, 'keys'),
      )?.metadata.name
      return follower !== undefined
    })
    if (follower === undefined) {
      const message = `The pod of the continuous backup has not started, so it did not get its keys. \`kubectl describe deployment ${release.name}-follow\` says why. Repeat this command afterwards.`
      throw new CipherlogError('ERR_TIMEOUT', message)
    }
    // The follower waits for the last one.
    const files = 'genesis.cbor node.keys node.toml'
    const packed = await this.#exec(podOf(release, 0), 'node', ['sh', '-ec', `cd /data/node; tar c ${files} | base64`])
    const unpack = [
      `umask 077; mkdir -p ${followerKeys}; cd ${followerKeys}; rm -rf new; mkdir new; cd new`,
      `base64 -d | tar x ${files}`,
      // The node listens on all addresses, which `backup --node` would take for the follower's own.
      `sed -i 's/\\[::\\]/${hostOf(release, 0)}/' node.toml`,
      `sync -f .; mv ${files} ..; sync -f .`,
    ].join('\n')
    await this.#kubectl(['exec', follower, '--stdin', '--container=keys', '--', 'sh', '-ec', unpack], undefined, packed)
    return follower
  }

  /** Deletes the volumes from an ordinal on. Kubernetes keeps each until its pod has stopped. @returns their names. */
  async deleteVolumes(from: number): Promise<string[]> {
    const all = Array.from({ length: nodesMax - from }, (_, i) => volumeOf(this.release, from + i))
    const listed = await this.#kubectl(['get', 'pvc', '--output=name'])
    const volumes = all.filter((volume) => listed.split('\n').includes(`persistentvolumeclaim/${volume}`))
    if (volumes.length > 0) await this.#kubectl(['delete', 'pvc', '--wait=false', '--ignore-not-found', ...volumes])
    return volumes
  }

  /** The init container also runs for a moment when a member restarts, and may end during the question. */
  async #hasAsked(pod: string): Promise<boolean> {
    try {
      await this.#exec(pod, 'keys', ['sh', '-c', '[ -e /data/new.keys ] && [ ! -e /data/node ]'])
      return true
    } catch (error) {
      if (!(error instanceof CipherlogError) || isForbidden(error)) throw error
      return false
    }
  }

  /** Before Kubernetes 1.35, only the node has the label. A user who may not read nodes gets no zone. */
  async #zoneOf(node: string | undefined): Promise<string | undefined> {
    try {
      return node && (await this.#get(nodeSchema, `node/${node}`)).metadata.labels[zoneLabel]
    } catch (error) {
      if (!(error instanceof CipherlogError) || !isForbidden(error)) throw error
      return undefined
    }
  }

  #exec(pod: string, container: string, command: readonly string[]): Promise<string> {
    return this.#kubectl(['exec', pod, `--container=${container}`, '--', ...command])
  }

  async #get<T>(schema: z.ZodType<T>, ...what: readonly string[]): Promise<T> {
    const text = await this.#kubectl(['get', ...what, '--output=json'])
    try {
      return schema.parse(JSON.parse(text))
    } catch (cause) {
      const message = `Kubernetes describes ${what[0]} in a form that a release of the Cipherlog chart does not have.`
      throw new CipherlogError('ERR_KUBERNETES', message, { cause })
    }
  }
}

const runs = (statuses: z.infer<typeof containers>, container: string): boolean =>
  statuses.some(({ name, state }) => name === container && state.running !== undefined)

const isForbidden = ({ message }: Error): boolean => /forbidden/i.test(message)
