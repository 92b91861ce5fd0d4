/**
 * The commands of docs/operating/kubernetes.md, with Helm, a control plane and a kubelet. The pods are real containers, whose
 * image runs this checkout. The tests share one cluster, and each continues from the one before it.
 */
import { nodeVersion } from '@cipherlog/server'
import { join } from 'node:path'
import type { NodeInfo } from '@cipherlog/operator'
import { describeUnless } from '@cipherlog/testkit/skipping'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { Kubernetes, noKubernetes, root } from '../support/kubernetes/kubernetes.ts'
import { sectionOf } from '../support/manual.ts'

const namespaces = ['a', 'b', 'c']
const patiently = { timeout: 120_000, interval: 2_000 }

let kubernetes: Kubernetes
const shell = (script: string): Promise<string> => kubernetes.shell(script)
const lastJson = <T>(text: string): T => JSON.parse(text.trim().split('\n').at(-1)!) as T
const resize = (nodes: number) => shell(`helm upgrade ledger $chart --reuse-values --set nodes=${nodes}`)
const setZone = (zone: string) => shell(`kubectl label --overwrite node machine topology.kubernetes.io/zone=${zone}`)

/** Runs the commands of a section. Questions are answered, and the pods ask for no more than one machine has. */
async function follow(heading: string): Promise<string> {
  const section = await sectionOf('docs/operating/kubernetes.md', heading)
  const lines = [...section.matchAll(/^\$ (?!chart=)(.*)$/gm)].map(([, line]) =>
    line!
      .replace(/^cipherlog (kubernetes|cluster groups on|restore).*/, '$& --yes')
      .replace(/^helm install.*/, '$& --set resources.requests.cpu=10m,resources.requests.memory=100Mi'),
  )
  return shell(lines.join('\n'))
}

async function members(): Promise<NodeInfo[]> {
  const nodes = lastJson<NodeInfo[]>(await shell('cipherlog cluster nodes --json'))
  return nodes.filter(({ isCosigner, isRetired }) => isCosigner || !isRetired)
}

async function startWriter(): Promise<void> {
  const writer = join(root, 'test/support/kubernetes/writer.ts')
  await shell(`
    kubectl create namespace shop
    kubectl --namespace shop wait --for create serviceaccount/default
    kubectl --namespace shop run writer --image cipherlog:${nodeVersion} --restart Never \\
      --env CIPHERLOG_SECRET="$(cipherlog clients add writer --secret ${namespaces.map((name) => `--grant ${name}`).join(' ')})" \\
      --command -- node ${writer} ${namespaces.join(' ')}`)
  await expect.poll(() => shell('kubectl --namespace shop logs writer'), patiently).toContain('writing')
}

/** @returns the number of acknowledged writes in each namespace. A failed write has ended the pod before. */
async function stopWriter(): Promise<number[]> {
  const log = await shell(`
    kubectl --namespace shop exec writer -- sh -c 'kill 1' || kubectl --namespace shop logs writer >&2
    kubectl --namespace shop wait pod/writer --for jsonpath={.status.phase}=Succeeded >&2
    kubectl --namespace shop logs writer`)
  return lastJson(log)
}

async function expectEachWriteOnce(counts: readonly number[]): Promise<void> {
  for (const [i, namespace] of namespaces.entries()) {
    const lines = (await shell(`cipherlog export ${namespace}`)).trim().split('\n')
    expect(lines.map((line) => lastJson<Record<string, number>>(line)['cipherlog.value'])).toEqual([
      ...Array(counts[i]).keys(),
    ])
  }
}

describeUnless(noKubernetes())('the Helm chart', () => {
  /** The ids of all nodes so far. */
  const seen = new Set<string>()
  let counts: number[]
  beforeAll(async () => void (kubernetes = await Kubernetes.start()))
  afterAll(() => kubernetes.stop())

  test('installs a cluster whose pods pass the restricted profile', async () => {
    await shell('kubectl label namespace default pod-security.kubernetes.io/enforce=restricted')
    await setZone('fra-1')
    expect(await follow('Install')).toMatch(/ledger-1\.ledger\.default\.svc:7443 +(leader|follower)/)
    expect((await members()).map(({ zone }) => zone)).toEqual(['fra-1', 'fra-1', 'fra-1'])
    expect(await shell('find .cipherlog -name "*.keys" -o -name "*.keys.pem"')).toBe('')
    expect(await shell('kubectl get secrets,configmaps --output name')).toBe(
      'secret/sh.helm.release.v1.ledger.v1\nconfigmap/kube-root-ca.crt\n',
    )
  })

  test('scales from three nodes to six and back under writes, without losing or duplicating any', async () => {
    for (const namespace of namespaces) await shell(`cipherlog namespaces create ${namespace} --machine log`)
    for (const at of namespaces.slice(1)) {
      const groups = lastJson<{ group: string; to?: string; successors: [] }[]>(
        await shell('cipherlog cluster groups --json'),
      )
      const last = groups.find(({ to, successors }) => to === undefined && successors.length === 0)!
      await shell(`cipherlog cluster groups split ${last.group} --at ${at}`)
    }
    // With these limits, the little load of this test is reason enough to move groups.
    await shell('cipherlog cluster groups limits --node-millicores 400 --settle 3s')
    await startWriter()

    await resize(6)
    await expect(shell('cipherlog kubernetes approve')).rejects.toThrow('Nothing was signed')
    expect(await members()).toHaveLength(3)
    const shown = await follow('Grow')
    const six = await members()
    expect(six.map(({ zone, isCosigner }) => [zone, isCosigner])).toEqual([
      ...Array(5).fill(['fra-1', true]),
      ['fra-1', false],
    ])
    for (const { peerId } of six) seen.add(peerId)
    const asked = lastJson<object>(await shell('kubectl logs ledger-3 -c keys'))
    for (const value of Object.values(asked)) expect(shown).toContain(value)
    const groupsOfNewNodes = async () => (await members()).slice(3).flatMap(({ groups }) => groups).length
    await expect.poll(groupsOfNewNodes, patiently).toBeGreaterThan(1)

    await expect(resize(3)).rejects.toThrow('Run `cipherlog kubernetes shrink 3` first')
    await expect(shell('cipherlog kubernetes shrink 2 --yes')).rejects.toThrow('Each group needs 3 nodes')
    expect(
      await shell('kubectl get pdb/ledger --output jsonpath={.status.currentHealthy},{.status.disruptionsAllowed}'),
    ).toBe('6,1')
    await follow('Shrink')
    await shell('kubectl wait --for delete pvc/data-ledger-{3,4,5} --timeout 1m')
    expect((await members()).map(({ peerId }) => peerId)).toEqual(six.slice(0, 3).map(({ peerId }) => peerId))

    counts = await stopWriter()
    await expectEachWriteOnce(counts)
    await follow('Back up')
    const audit = lastJson(await shell('cipherlog audit verify backups/latest/trail --json'))
    expect(audit).toMatchObject({ valid: true })
    console.log(
      `${counts.join(' + ')} writes, each on the log once; audit: ${JSON.stringify(audit, ['valid', 'treeSize'])}`,
    )
  }, 600_000)

  test('replaces a lost volume and grows again with new ids, also after an interruption', async () => {
    await setZone('fra-2')
    await resize(4)
    // Ends the command once the new pod has its folder.
    await shell(`
      setsid cipherlog kubernetes approve --yes > /dev/null 2>&1 &
      kubectl wait pod/ledger-3 --for create --timeout 2m
      kubectl wait pod/ledger-3 --for condition=initialized --timeout 2m
      kill -- -$!`)
    expect(await follow('Replace a lost volume')).toMatch(/ledger-1 has a new volume, and asks to REPLACE/)
    const four = await members()
    expect(four.map(({ zone, isCosigner }) => [zone, isCosigner])).toEqual(Array(4).fill(['fra-2', true]))
    expect(four.filter(({ peerId }) => !seen.has(peerId))).toHaveLength(2)
    expect(await shell('cipherlog kubernetes approve --json')).toBe('{"requests":[]}\n')
  }, 600_000)

  test('gives the pods a service account, and a sidecar that shares a file and lets the backup job end', async () => {
    const mounts = [{ name: 'aws', mountPath: '/aws' }]
    const sidecar = {
      name: 'credentials',
      image: `cipherlog:${nodeVersion}`,
      command: ['sh', '-c', 'trap exit TERM; echo renewed > /aws/credentials; while sleep 1; do :; done'],
      volumeMounts: mounts,
    }
    const values = {
      serviceAccountName: 'archive',
      sidecars: [sidecar],
      extraVolumes: [{ name: 'aws', emptyDir: {} }],
      extraVolumeMounts: mounts,
    }
    // A node sets one backup point in ten minutes, so this job may have to wait after that of an earlier test.
    await shell(`
      kubectl create serviceaccount archive
      helm upgrade ledger $chart --reuse-values --values - <<< '${JSON.stringify(values)}'
      kubectl rollout status statefulset/ledger --timeout 6m
      kubectl create job with-sidecar --from cronjob/ledger-backup
      kubectl wait job/with-sidecar --for condition=complete --timeout 13m`)
    expect(await shell('kubectl exec ledger-0 -- cat /aws/credentials')).toBe('renewed\n')
    expect(await shell('kubectl get pod/ledger-0 --output jsonpath={.spec.serviceAccountName}')).toBe('archive')
  }, 1_200_000)

  test('restores the backup into new volumes, and restarts the pods with another image', async () => {
    await follow('Restore')
    await shell('kubectl wait pod/ledger-{0,1,2,3} --for condition=ready --timeout 2m')
    await follow('Upgrade')
    await expectEachWriteOnce(counts)
    expect(await shell('kubectl get statefulset/ledger --output jsonpath={.status.readyReplicas}')).toBe('4')
  }, 600_000)

  test('refuses a new image while a member is unready, unless that image is forced', async () => {
    const upgrade = (values: string) =>
      shell(`helm upgrade ledger $chart --reuse-values --dry-run=server --set ${values}`)
    await upgrade('image.tag=next')
    await shell('kubectl cordon machine; kubectl delete pvc/data-ledger-1 pod/ledger-1')
    await expect(upgrade('image.tag=next')).rejects.toThrow('Pod ledger-1 is not ready')
    await shell('kubectl delete pod/ledger-0')
    for (const values of ['image.tag=next', 'image.tag=next,forceImage=cipherlog:earlier'])
      await expect(upgrade(values)).rejects.toThrow('Pod ledger-0 is not ready')
    await upgrade('image.tag=next,forceImage=cipherlog:next')
    await upgrade('backup.reader=true')
  })
})
