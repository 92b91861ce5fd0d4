/**
 * Each fault that the alert rules name, caused on a real cluster: a real Prometheus raises the alert, the nodes find
 * the same cause, and their page shows it in Chromium. It needs root, for disks, links and clocks of its own.
 */
import { execFile, spawnSync } from 'node:child_process'
import { globSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { get } from 'node:https'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { run } from '@cipherlog/cli'
import { peerIdOf } from '@cipherlog/cluster'
import { listGroups } from '@cipherlog/operator'
import { fromHex, silentLogger, toHex } from '@cipherlog/core'
import { group0, type NodeKeys } from '@cipherlog/format'
import { cosignerMemberOf, parseAddress, readNodeKeys } from '@cipherlog/server'
import { signLines } from '@cipherlog/server/pipeline'
import type { Browser, Page } from 'playwright-core'
import { describeUnless, needs, testUnless } from '@cipherlog/testkit/skipping'
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import type { Finding } from '../../packages/server/src/problem.ts'
import { createPeerTransport } from '../../packages/server/src/host/peers/peers.ts'
import { buildPage } from '../../scripts/pack/page.ts'
import { hasBrowser, startBrowser } from '../support/browser.ts'
import { Load } from '../support/load.ts'
import { Namespaces, noNamespaces } from '../support/namespaces.ts'
import { allPublished, caughtUp, statusOf, waitForLeader } from '../support/observe.ts'
import { OwnDisk } from '../support/own-disk.ts'
import { createKv, passphrase, startProcesses, type ProcessCluster } from '../integration/processes.ts'
import { deploy, hasPrometheus, startPrometheus, type Prometheus } from '../support/prometheus.ts'
import { entriesOnDisk, flipBit } from '../support/wal-files.ts'

const everyone = [1, 2, 3]
const programs = ['prometheus', 'promtool', 'faketime', 'strace', 'fsfreeze', 'tc']
/** As the program faketime does it, which would stay beside the node and keep signals from it. */
const fakeTime = (offset: string): readonly string[] => {
  const library = globSync('/usr/lib/{*/,}faketime/libfaketime.so.1')[0]!
  return ['env', `LD_PRELOAD=${library}`, `FAKETIME=${offset}`, 'FAKETIME_DONT_FAKE_MONOTONIC=1']
}
const missing = hasBrowser ? programs.find((program) => spawnSync('which', [program]).status !== 0) : 'chromium'
const reason = missing === undefined ? noNamespaces() : `needs the program ${missing}`

testUnless(needs('Prometheus', hasPrometheus))(
  'each alert fires for synthetic series, and none fires for the series of a healthy cluster',
  async () => {
    const rules = join(deploy, 'prometheus-alerts.test.yaml')
    const { stdout } = await promisify(execFile)('promtool', ['test', 'rules', rules])
    expect(stdout).toContain('SUCCESS')
  },
)

testUnless(needs('Prometheus', hasPrometheus))(
  'an idle group of three raises a critical alert when two of five nodes are down',
  async () => {
    const cluster = await startProcesses({ nodes: 5 })
    onTestFinished(() => cluster.close())
    const groups = async (...words: string[]): Promise<void> => {
      const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
      expect(await run(['--dir', cluster.directory, 'cluster', 'groups', ...words], io), io.err()).toBe(0)
    }
    const newest = async () => (await listGroups(cluster.log)).at(-1)!
    await groups('on', '--yes')
    await groups('pause')
    const { group, members } = await newest()
    for (const peerId of members.slice(3)) await groups('move', group, '--from', peerId)
    expect((await newest()).members).toHaveLength(3)
    const prometheus = await startPrometheus(cluster.profile.endpoints)
    onTestFinished(() => prometheus.close())
    await prometheus.fires('CipherlogNoBackup')
    const alerts = () => prometheus.query(`ALERTS{alertstate="firing",severity="critical",subject="group ${group}"}`)
    expect(await alerts()).toEqual([])

    const ids = await Promise.all(cluster.nodes.map((node) => peerIdOf(node)))
    const down = members.slice(0, 2).map((peerId) => ids.indexOf(peerId) + 1)
    for (const node of down) await cluster.kill(node)
    const patiently = { timeout: 60_000, interval: 500 }
    await expect.poll(alerts, patiently).toMatchObject([{ metric: { code: 'no-leader' } }])
    await expect.poll(async () => (await prometheus.firing()).has('CipherlogNoQuorum'), patiently).toBe(false)
    await cluster.start(down[0]!)
    await expect.poll(alerts, patiently).toEqual([])
  },
)

describeUnless(reason)('a real cluster and a real Prometheus', () => {
  let namespaces: Namespaces
  let cluster: ProcessCluster
  let prometheus: Prometheus
  let load: Load
  let browser: Browser
  /** That of node 1, which is never stopped. It stays open through all faults. */
  let page: Page
  let keys: NodeKeys[]
  /** Of node 2. */
  let disk: OwnDisk
  /** For the trail of node 3 alone. */
  let trail: OwnDisk | undefined
  /** Programs that run a node from its next start on. */
  const wrappers = new Map<number, readonly string[]>()

  beforeAll(async () => {
    await buildPage()
    namespaces = Namespaces.create(everyone)
    cluster = await startProcesses({
      async prepare(nodes) {
        await namespaces.prepare(nodes)
        const { dataDirectory, directory } = nodes[1]!
        disk = await OwnDisk.mount(dataDirectory, join(directory, 'disk'))
      },
      startWith: (node) => [...namespaces.startWith(node), ...(wrappers.get(node.number) ?? [])],
    })
    keys = await Promise.all(cluster.nodes.map(({ keysFile }) => readNodeKeys(keysFile)))
    prometheus = await startPrometheus(cluster.profile.endpoints)
    load = await Load.start(cluster, { seed: 1, name: 'alerts', clients: 1 })
    browser = await startBrowser('--no-proxy-server')
    page = await browser.newPage({ ignoreHTTPSErrors: true })
    await page.goto(cluster.profile.endpoints[0]!)
  })
  afterEach(async () => {
    namespaces.heal()
    trail?.thaw()
    await disk.makeRoom()
  })
  afterAll(async () => {
    await browser?.close()
    await load?.close()
    await prometheus?.close()
    await cluster?.stopNodes()
    await disk?.remove()
    await trail?.remove()
    await cluster?.close()
    namespaces?.remove()
  })

  const instance = (node: number): string => new URL(cluster.profile.endpoints[node - 1]!).host
  const id = (node: number): string => toHex(keys[node - 1]!.peerId)
  const replica = (node: number): string => `replica ${id(node)}`

  async function findings(node: number): Promise<readonly Finding[]> {
    const url = new URL('/findings', cluster.profile.endpoints[node - 1])
    const body = await new Promise<string>((resolve, reject) => {
      get(url, { rejectUnauthorized: false }, (response) => resolve(text(response))).on('error', reject)
    })
    return (JSON.parse(body) as { findings: readonly Finding[] }).findings
  }

  /** Waits for an alert about one node, where the host may raise the same alert for others. */
  async function firesFor(alert: string, node: number, timeout: number): Promise<void> {
    const series = `ALERTS{alertname="${alert}",alertstate="firing",instance="${instance(node)}"}`
    await expect.poll(() => prometheus.query(series), { timeout, interval: 500 }).not.toEqual([])
  }

  /** Waits until a node finds something. */
  async function finds(node: number, code: string): Promise<Finding> {
    const codes = async () => (await findings(node)).map((finding) => finding.code)
    await expect.poll(codes, { timeout: 100_000, interval: 500 }).toContain(code)
    return (await findings(node)).find((finding) => finding.code === code)!
  }

  /** Waits until the page shows a sentence among what is wrong. `#3` in it stands for the name of node 3. */
  async function shows(sentence: RegExp): Promise<void> {
    const names = cluster.profile.endpoints.map((endpoint) => new URL(endpoint).hostname)
    const shown = async (): Promise<string[]> =>
      (await page.locator('.findings strong').allTextContents()).map((text) =>
        names.reduce((short, name, at) => short.replaceAll(name, `#${at + 1}`), text),
      )
    await expect.poll(shown, { interval: 500 }).toContainEqual(expect.stringMatching(sentence))
  }

  async function restart(node: number, ...wrapper: readonly string[]): Promise<void> {
    await cluster.stop(node)
    wrappers.set(node, wrapper)
    await cluster.start(node)
    await caughtUp(cluster, node)
  }

  test('raises no alert for a healthy new cluster, except that it has no backup', async () => {
    await load.progress(50)
    // What is said of the machine that runs the tests may be true: a busy one has a slow disk, and others fill it.
    const ofHost = new Set(['files-few', 'swapped', 'clock-free', 'keys-readable', 'disk-slow', 'disk-full-soon'])
    const alertsOfHost = new Set(['CipherlogSlowDisk', 'CipherlogDiskNearlyFull'])
    const found = async () => (await Promise.all(everyone.map(findings))).flat().filter(({ code }) => !ofHost.has(code))
    await expect.poll(found).toEqual([])
    // Before Prometheus has scraped the nodes and waited out its rules, it has no alert for any cluster.
    await prometheus.fires('CipherlogNoBackup')
    const alerts = [...(await prometheus.firing()).keys()].filter((name) => !alertsOfHost.has(name))
    expect(alerts.filter((name) => name !== 'CipherlogWarningFinding')).toEqual(['CipherlogNoBackup'])
    const warnings = `ALERTS{alertname="CipherlogWarningFinding",code!~"${[...ofHost].join('|')}"}`
    expect(await prometheus.query(warnings)).toEqual([])
    await page.getByText(/ is the leader, and all reachable nodes are up to date/).waitFor()
  })

  test('fills the panels of the dashboard', async () => {
    await load.progress(50)
    const { panels } = JSON.parse(await readFile(join(deploy, 'grafana-dashboard.json'), 'utf8')) as {
      panels: readonly { title: string; targets: readonly { expr: string }[] }[]
    }
    const mayBeEmpty = ['Alerts', 'Findings', 'Refused, by code', 'Rejected, by verdict']
    const empty = async () => {
      const answers = panels.flatMap(({ title, targets }) =>
        targets.map(async ({ expr }) => {
          const query = expr.replaceAll(/\$(job|instance)/g, '.+').replaceAll('$__rate_interval', '1m')
          return (await prometheus.query(query)).length === 0 ? [title] : []
        }),
      )
      return (await Promise.all(answers)).flat().filter((title) => !mayBeEmpty.includes(title))
    }
    expect(panels.length).toBeGreaterThan(15)
    await expect.poll(empty, { timeout: 60_000, interval: 1_000 }).toEqual([])
  })

  test('reports a broken link, with both its ends', async () => {
    namespaces.part([2], [3])
    const { labels } = await prometheus.fires('CipherlogLinkCut')
    const ends = [
      { instance: instance(2), peer: id(3) },
      { instance: instance(3), peer: id(2) },
    ]
    expect(ends).toContainEqual({ instance: labels['instance'], peer: labels['peer'] })
    const { subject } = await finds(2, 'link-cut')
    expect(subject).toBe(`replica ${[id(2), id(3)].sort().join(' replica ')}`)
    expect((await finds(3, 'link-cut')).subject).toBe(subject)
    await shows(/^#2 cannot reach #3|^#3 cannot reach #2/)
  })

  test('alerts on a node that is down, and then on the loss of the quorum', async () => {
    await cluster.kill(3)
    expect((await prometheus.fires('CipherlogNodeDown')).labels['instance']).toBe(instance(3))
    for (const node of [1, 2]) expect((await finds(node, 'node-down')).subject).toBe(replica(3))
    await shows(/^#3 does not answer/)
    await cluster.kill(2)
    await prometheus.fires('CipherlogNoQuorum')
    await finds(1, 'no-leader')
    await page.getByRole('heading', { name: 'The cluster has no leader' }).waitFor()
    await Promise.all([cluster.start(2), cluster.start(3)])
    await waitForLeader(cluster, everyone)
  })

  test('alerts on a wrong clock', async () => {
    await restart(3, ...fakeTime('+1h'))
    expect((await prometheus.fires('CipherlogWrongClock')).labels['instance']).toBe(instance(3))
    for (const node of everyone) expect((await finds(node, 'clock-wrong')).subject).toBe(replica(3))
    await shows(/clock of #3 is 60 minutes ahead/)
    await restart(3)
  })

  test('alerts on a slow disk', async () => {
    // The log's writes are durable by themselves (O_DSYNC).
    const calls = 'pwrite64,fdatasync'
    await restart(
      3,
      'strace',
      '-D',
      '--seccomp-bpf',
      '-f',
      '-qq',
      '-o',
      '/dev/null',
      `-etrace=${calls}`,
      `-einject=${calls}:delay_exit=150000`,
    )
    await firesFor('CipherlogSlowDisk', 3, 120_000)
    expect((await finds(3, 'disk-slow')).subject).toBe(replica(3))
    await shows(/disk of #3 needs \d+ ms for a write/)
    await restart(3)
  })

  test('alerts on a disk that is nearly full', async () => {
    await disk.fill(100_000_000)
    await firesFor('CipherlogDiskNearlyFull', 2, 60_000)
    expect((await finds(2, 'disk-full-soon')).subject).toBe(replica(2))
    await shows(/disk of #2 (has only|will be full on)/)
  })

  test('alerts on a damaged file', async () => {
    await cluster.stop(3)
    const entries = await entriesOnDisk(cluster.nodes[2]!)
    await flipBit(entries[entries.length >> 1]!)
    await cluster.start(3)
    expect((await prometheus.fires('CipherlogDamagedFile')).labels['instance']).toBe(instance(3))
    expect((await finds(3, 'disk-decays')).subject).toBe(replica(3))
    await shows(/disk of #3 had .*damaged record/)
  })

  test('alerts on a replica that publishes nothing', async () => {
    await cluster.stop(3)
    const { trailDirectory, directory } = cluster.nodes[2]!
    trail = await OwnDisk.mount(trailDirectory, join(directory, 'disk'))
    await cluster.start(3)
    await caughtUp(cluster, 3)
    trail.freeze()
    expect((await prometheus.fires('CipherlogPublishingStalled', 120_000)).labels['instance']).toBe(instance(3))
    expect((await finds(3, 'publishing-stalled')).subject).toBe(replica(3))
    // The reason is named too.
    expect((await finds(3, 'disk-slow')).says).toContain('has not finished a write to the trail')
    await shows(/^#3: nothing was published/)
  })

  test('alerts on a follower that lags', async () => {
    await waitForLeader(cluster, everyone)
    namespaces.slow(3, '512kbit')
    // More than fits through that link.
    await createKv(cluster, 'files')
    const files = cluster.log.kv('files')
    let isWriting = true
    const writing = (async () => {
      while (isWriting) await files.put('large', 'x'.repeat(300_000)).catch(() => undefined)
    })()
    try {
      expect((await prometheus.fires('CipherlogFollowerBehind', 120_000)).labels['instance']).toBe(instance(3))
      const leader = await waitForLeader(cluster, [1, 2])
      expect((await finds(leader, 'follower-behind')).subject).toBe(replica(3))
      await shows(/^#3 is more than a minute behind/)
    } finally {
      isWriting = false
      await writing
    }
  })

  test('alerts on a replica that signs another root, with the evidence', async () => {
    // It was more than a minute behind.
    await caughtUp(cluster, 3, 90_000)
    await load.close()
    await allPublished(cluster)
    const status = (await statusOf(cluster, 1))!
    // Somebody has taken over its host, and speaks with its keys.
    await cluster.stop(3)
    const { peerId, tls, log: logKey, cosigner: cosignerKey } = keys[2]!
    const names = { origin: status.origin, clusterName: cluster.log.view.current.registry.genesis.name }
    const tree = { size: status.treeSize, rootHash: new Uint8Array(32).fill(7) }
    const lines = signLines(names, { peerId, logKey, cosignerKey }, tree, Math.floor(Date.now() / 1000))
    const { peersAddress } = status.peers.find((peer) => peer.peerId === id(1))!
    const honest = { peerId: id(1), tlsKey: cosignerMemberOf(keys[0]!).tlsKey, address: parseAddress(peersAddress!) }
    const impostor = createPeerTransport({
      self: { peerId: id(3), tlsSeed: tls },
      cluster: fromHex(status.cluster),
      listen: { host: '127.0.0.1', port: 0 },
      logger: silentLogger,
    })
    try {
      await impostor.start({
        members: () => [honest],
        introduction: () => ({ type: 'introduction', generation: 0, commitIndex: 0 }),
        onFrame: () => {},
        onStateChange: (to) => void impostor.send(to, { type: 'cosignatures', group: group0, ...lines }),
      })
      const { labels } = await prometheus.fires('CipherlogOtherRoot')
      expect(labels['subject']).toBe(replica(3))
      const { subject, evidence } = await finds(1, 'other-root')
      expect(subject).toBe(replica(3))
      // It had signed the right root before, so the two notes prove to anybody that it lies.
      expect(evidence).toHaveLength(2)
      expect(evidence!.join('')).toContain(lines.cosignerLine)
      await shows(/^#3 signed another root/)
    } finally {
      await impostor.close()
    }
  })
})
