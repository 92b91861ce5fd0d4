/** Derives findings about a cluster from the combined answers of its replicas. */
import { omissionsSince, writesSince } from '@cipherlog/registry'
import { parseAddress } from '@cipherlog/server'
import { merged, type Finding } from './finding.ts'
import type { Probe } from './probe.ts'

/** The largest harmless difference between two clocks. */
const clockMsMax = 10_000
/** From this difference on, a client or replica may find no quorum of valid signatures. */
const clockMsFatal = 40_000

export interface Observation {
  readonly probes: readonly Probe[]
  /** Why nobody can connect from here to a port on which replicas listen for each other, by its `host:port`. */
  readonly closedPorts: ReadonlyMap<string, string>
  /** Base URLs of the replicas that clients of this folder know. */
  readonly endpoints: readonly string[]
}

type Answering = Probe & Required<Pick<Probe, 'status'>> & { readonly status: NonNullable<Probe['status']> }

export function judge(observation: Observation): Finding[] {
  const answering = observation.probes.filter((each): each is Answering => each.status !== undefined)
  const findings = merged([
    ...said(answering),
    ...unreachable(observation, answering),
    ...versions(answering),
    ...settings(answering),
    ...clocks(answering),
    ...shape(answering, observation),
  ])
  // A replica that has moved is silent at its old address, but must not be started or replaced.
  const moved = new Set(findings.filter(({ code }) => code === 'node-moved').map(({ subject }) => subject))
  return findings.filter(({ code, subject }) => code !== 'node-down' || !moved.has(subject))
}

/**
 * The replicas' own findings. A replica that answers here is not down, and reports its unreachable peers itself. One that reaches no peer
 * is not to blame if nobody else is up.
 */
function said(answering: readonly Answering[]): Finding[] {
  const up = new Set(answering.map(({ status }) => `replica ${status.peerId}`))
  return answering
    .flatMap(({ findings, status, api }) =>
      (findings ?? status.warnings.map(asFinding)).map((finding) => ({
        ...finding,
        says: finding.says.replace('this replica', named(status.peerId, api)),
      })),
    )
    .filter(({ code, subject }) => {
      if (code === 'isolated') return up.size > 1
      return code !== 'node-down' || !up.has(subject)
    })
}

/** Without `/findings`, the status still has the sentences. */
const asFinding = (warning: string): Finding => ({
  code: 'warning',
  severity: 'warning',
  subject: warning,
  says: warning,
})

const named = (peerId: string, api: string): string => `replica ${peerId}${api === '' ? '' : ` (${api})`}`

/** Ids of the voters, by the newest configuration that any replica knows. */
function votersOf(answering: readonly Answering[]): readonly string[] {
  const newest = answering.toSorted((a, b) => Number(b.status.commitIndex - a.status.commitIndex))[0]
  return newest?.status.configuration?.voters ?? []
}

function unreachable({ probes, closedPorts }: Observation, answering: readonly Answering[]): Finding[] {
  const peers = answering.flatMap(({ status }) => status.peers)
  const findings = probes.flatMap(({ api, failure }): Finding[] => {
    if (failure === undefined) return []
    const asPeer = peers.filter(({ apiAddress }) => apiAddress === api)
    const peerId = asPeer[0]?.peerId
    const problem = { severity: 'warning' as const, subject: peerId === undefined ? api : `replica ${peerId}` }
    const name = peerId === undefined ? `the replica at ${api}` : named(peerId, api)
    if (asPeer.some(({ connected }) => connected)) {
      const action = 'check the network and firewalls between this machine and that address'
      return [{ ...problem, code: 'unreached-here', says: `${name} runs, but from here it ${failure}`, action }]
    }
    return [{ ...problem, code: 'node-down', says: `${name} ${failure}`, action: 'start it, or correct its address' }]
  })
  const voters = votersOf(answering)
  const up = voters.filter((voter) => answering.some(({ status }) => status.peerId === voter))
  // A follower forgets a leader from which it gets no more messages.
  if (answering.every(({ status }) => status.leaderId === '')) {
    findings.push({
      code: 'no-leader',
      severity: 'critical',
      subject: 'cluster',
      says: `${up.length} of ${voters.length || probes.length} voting replicas answer, and none leads: nothing can be written`,
      action: 'start the others, or repair the network between them',
    })
  }
  const down = new Set(probes.filter(({ failure }) => failure !== undefined).map(({ api }) => api))
  for (const [address, failure] of closedPorts) {
    if (peers.some(({ peersAddress, apiAddress }) => peersAddress === address && down.has(apiAddress))) continue
    findings.push({
      code: 'port-closed',
      severity: 'warning',
      subject: address,
      says: `the port for replicas at ${address} ${failure}`,
      action: 'open it for the other replicas, and for this machine if it is to run `cipherlog cluster` commands',
    })
  }
  return findings
}

const faultsBeforeRules8 = [
  'a put can drop a subject or an expiry unnoticed',
  'a rejected write stays readable after the erasure of its name',
  'commands and plain connections ignore the schema',
  'a replaced secret forgets its idempotency keys',
]

function versions(answering: readonly Answering[]): Finding[] {
  const all = [...new Set(answering.map(({ status }) => status.version))].toSorted()
  const rules = Math.min(...answering.map(({ status }) => status.rulesVersionMax))
  const activeRules = Math.max(0, ...answering.map(({ status }) => status.rulesVersion))
  const findings: Finding[] = []
  if (all.length >= 2) {
    const says = `the replicas run versions ${all.join(' and ')}`
    findings.push(info('versions-differ', says, 'finish the upgrade, one replica after the other'))
  }
  // A node that has no state yet reports rules 0.
  if (activeRules > 0 && activeRules < writesSince) {
    const says = `the log follows rules ${activeRules}, under which this release reads but does not write`
    const action = `raise them: cipherlog cluster rules ${writesSince}`
    findings.push({ ...info('rules-old', says, action), severity: 'warning' })
  } else if (activeRules > 0 && activeRules < omissionsSince) {
    const says = `the log follows rules ${activeRules}, under which ${faultsBeforeRules8.join('; ')}`
    const first = rules < omissionsSince ? 'nodes, clients' : 'clients'
    const action = `upgrade all ${first}, auditors and continuous backups, and then: cipherlog cluster rules ${omissionsSince}`
    // It becomes a warning once the nodes allow the remedy, so that it does not hold up their upgrade.
    findings.push({ ...info('rules-old', says, action), ...(rules >= omissionsSince && { severity: 'warning' }) })
  }
  return findings
}

/** A remark about the whole cluster. */
function info(code: string, says: string, action: string): Finding {
  return { code, severity: 'info', subject: 'cluster', says, action }
}

function settings(answering: readonly Answering[]): Finding[] {
  const names = new Set(answering.flatMap((each) => Object.keys(each.settings ?? {})))
  return [...names].flatMap((name): Finding[] => {
    const values = answering.flatMap(({ api, settings: own }) => {
      const value = own?.[name]
      return value === undefined ? [] : [{ api, value }]
    })
    if (new Set(values.map(({ value }) => value)).size < 2) return []
    return [
      {
        code: 'settings-differ',
        severity: 'warning',
        subject: `setting ${name}`,
        says: `${name} differs: ${values.map(({ api, value }) => `${value} at ${api}`).join(', ')}`,
        action: 'make it the same in every node.toml, and restart those nodes one after the other',
      },
    ]
  })
}

/** Replicas compare their clocks with each other. Only this machine can compare its own with theirs. */
function clocks(answering: readonly Answering[]): Finding[] {
  const offsets = answering.flatMap(({ clockOffsetMs }) => clockOffsetMs ?? []).toSorted((a, b) => a - b)
  const median = offsets[Math.floor(offsets.length / 2)]
  if (median === undefined || Math.abs(median) < clockMsMax) return []
  const seconds = Math.round(Math.abs(median) / 1000)
  return [
    {
      code: 'own-clock-wrong',
      severity: Math.abs(median) < clockMsFatal ? 'warning' : 'critical',
      subject: 'this machine',
      says: `the clock of this machine is ${seconds} s ${median > 0 ? 'behind' : 'ahead of'} the clocks of the replicas`,
      action: 'set the clock, and synchronize it with NTP',
    },
  ]
}

/** How many replicas there are, and whether clients know them. */
function shape(answering: readonly Answering[], { endpoints }: Observation): Finding[] {
  const voters = votersOf(answering)
  const findings: Finding[] = []
  if (voters.length === 1) {
    const says = 'the cluster has one replica, so its disk holds the only copy'
    findings.push(info('one-replica', says, 'add two: cipherlog cluster add'))
  } else if (voters.length > 0 && voters.length % 2 === 0) {
    const says = `${voters.length} replicas vote, which tolerates no more failures than ${voters.length - 1}`
    findings.push(info('replicas-even', says, 'add one, or remove one'))
  }
  const missing = answering.filter(
    ({ api, status }) => voters.includes(status.peerId) && !endpoints.includes(api) && status.membership === 'voter',
  )
  if (missing.length > 0) {
    const says = `cipherlog.toml does not name ${missing.map(({ api }) => api).join(', ')}`
    const action = 'add it to `endpoints` there, so that clients find the log without the others'
    findings.push(info('endpoints-old', says, action))
  }
  return findings
}

const membersIn = (probes: readonly Probe[]) =>
  probes.flatMap(({ status }) => status?.peers ?? []).filter(({ voter, learner }) => voter || learner)

/** The ports on which replicas listen for each other, as far as their answers tell. */
export function peerPorts(probes: readonly Probe[]): string[] {
  const addresses = membersIn(probes).map(({ peersAddress }) => peersAddress)
  return [...new Set(addresses)].filter((address) => parseAddress(address) !== undefined)
}

/** APIs of members that `probes` lacks. */
export function unasked(probes: readonly Probe[]): string[] {
  const asked = new Set(probes.map(({ api }) => api))
  const named = membersIn(probes).map(({ apiAddress }) => apiAddress)
  return [...new Set(named)].filter((api) => api !== '' && !asked.has(api))
}
