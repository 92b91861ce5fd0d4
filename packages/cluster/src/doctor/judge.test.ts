import { create } from '@bufbuild/protobuf'
import { StatusResponseSchema, type StatusResponse } from '@cipherlog/api'
import { expect, test } from 'vitest'
import type { Finding } from './finding.ts'
import { judge, peerPorts, unasked, type Observation } from './judge.ts'
import type { Probe } from './probe.ts'

const apiOf = (peerId: string): string => `https://${peerId}:7443`

/** What a healthy replica of a cluster of `all` answers. */
function answer(
  peerId: string,
  all = ['a', 'b', 'c'],
  changes: Partial<StatusResponse> = {},
): Probe & { findings: Finding[] } {
  const peers = all.map((id) => ({
    peerId: id,
    apiAddress: apiOf(id),
    peersAddress: `${id}:7543`,
    connected: true,
    voter: true,
  }))
  const status = create(StatusResponseSchema, {
    peerId,
    peers,
    configuration: { voters: all },
    leaderId: all[0]!,
    membership: 'voter',
    version: '0.1.0',
    rulesVersion: 8,
    rulesVersionMax: 8,
  })
  Object.assign(status, changes)
  return { api: apiOf(peerId), status, findings: [], clockOffsetMs: 20 }
}

const silent = (peerId: string): Probe => ({ api: apiOf(peerId), failure: 'refuses the connection' })

function codes(probes: readonly Probe[], changes: Partial<Observation> = {}): string[] {
  const endpoints = probes.map(({ api }) => api)
  return judge({ probes, closedPorts: new Map(), endpoints, ...changes }).map(
    ({ code, severity, subject }) => `${severity} ${code}: ${subject}`,
  )
}

test('nothing is wrong with a healthy cluster', () => {
  expect(codes([answer('a'), answer('b'), answer('c')])).toEqual([])
})

test('a replica that does not answer is a warning, and a lost quorum is critical', () => {
  const others = ['a', 'b'].map((id) => {
    const other = answer(id)
    other.status!.peers[2]!.connected = false
    return other
  })
  expect(codes([...others, silent('c')])).toEqual(['warning node-down: replica c'])
  others[0]!.findings.push({ code: 'node-moved', severity: 'warning', subject: 'replica c', says: 'it has moved' })
  expect(codes([...others, silent('c')])).toEqual(['warning node-moved: replica c'])
  const alone = answer('a', undefined, { leaderId: '' })
  expect(codes([alone, silent('b'), silent('c')])[0]).toBe('critical no-leader: cluster')
  expect(codes([silent('a')])).toEqual(['critical no-leader: cluster', 'warning node-down: https://a:7443'])
})

test('an isolated replica is reported only if the other replicas are running', () => {
  const isolated = { code: 'isolated', severity: 'critical' as const, subject: 'replica a', says: 'it reaches nobody' }
  const a = { ...answer('a'), findings: [isolated] }
  expect(codes([a, silent('b'), silent('c')]).join()).not.toContain('isolated')
  expect(codes([a, answer('b'), answer('c')])).toEqual(['critical isolated: replica a'])
})

test('a replica that is down is distinguished from one that this machine or its peers cannot reach', () => {
  expect(codes([answer('a'), answer('b'), silent('c')])).toEqual(['warning unreached-here: replica c'])
  const a = answer('a')
  a.findings.push({ code: 'node-down', severity: 'warning', subject: 'replica c', says: 'replica c does not answer' })
  expect(codes([a, answer('b'), answer('c')])).toEqual([])
  const closedPorts = new Map([['b:7543', 'does not answer']])
  expect(codes([answer('a'), answer('b'), answer('c')], { closedPorts })).toEqual(['warning port-closed: b:7543'])
})

test('a finding that several replicas report appears once, with the name of the affected replica', () => {
  const clock = { code: 'clock-wrong', severity: 'warning' as const, subject: 'replica b', action: 'set it' }
  const [a, b] = [answer('a'), answer('b')]
  a.findings.push({ ...clock, says: 'the clock of replica b is wrong', since: 9 })
  b.findings.push({ ...clock, severity: 'critical', says: 'the clock of this replica is wrong', since: 10 })
  const findings = judge({ probes: [a, b, answer('c')], closedPorts: new Map(), endpoints: [] })
  expect(findings[0]).toMatchObject({
    severity: 'critical',
    says: 'the clock of replica b (https://b:7443) is wrong',
    since: 9,
  })
  expect(findings.filter(({ code }) => code === 'clock-wrong')).toHaveLength(1)
})

test('a wrong clock on this machine is detected locally', () => {
  const ahead = (ms: number) => ['a', 'b', 'c'].map((id) => ({ ...answer(id), clockOffsetMs: -ms }))
  expect(codes(ahead(9_000))).toEqual([])
  expect(codes(ahead(12_000))).toEqual(['warning own-clock-wrong: this machine'])
  expect(codes(ahead(3_600_000))).toEqual(['critical own-clock-wrong: this machine'])
})

test('differing versions and unusual cluster layouts are reported', () => {
  const [a, b, c] = [answer('a'), answer('b', undefined, { version: '0.2.0', rulesVersionMax: 9 }), answer('c')]
  expect(codes([a, b, c])).toEqual(['info versions-differ: cluster'])
  const under = (rulesVersion: number) => ['a', 'b', 'c'].map((id) => answer(id, undefined, { rulesVersion }))
  for (const rules of [5, 6, 7]) expect(codes(under(rules))).toEqual(['warning rules-old: cluster'])
  const older = answer('a', undefined, { rulesVersion: 7, rulesVersionMax: 7 })
  expect(codes(under(7).with(0, older))).toEqual(['info rules-old: cluster'])
  expect(codes(under(4))).toEqual(['warning rules-old: cluster'])
  expect(codes([answer('a', ['a'])])).toEqual(['info one-replica: cluster'])
  expect(codes([answer('a', ['a', 'b']), answer('b', ['a', 'b'])])).toEqual(['info replicas-even: cluster'])
  expect(codes([a, answer('b'), c], { endpoints: [apiOf('a')] })).toEqual(['info endpoints-old: cluster'])
})

test('settings that differ are named with their values', () => {
  const [a, b, c] = ['a', 'b', 'c'].map((id) => ({ ...answer(id), settings: { tick: 100, lease: id === 'b' ? 9 : 0 } }))
  expect(codes([a!, b!, c!])).toEqual(['warning settings-differ: setting lease'])
})

test('the plain-text warnings of an older replica become findings', () => {
  const old = { ...answer('a', undefined, { warnings: ['its disk is full'] }), findings: undefined }
  expect(codes([old, answer('b'), answer('c')])).toEqual(['warning warning: its disk is full'])
})

test('members that are not listed in the cluster folder are queried too', () => {
  expect(unasked([answer('a'), silent('b')])).toEqual([apiOf('c')])
  expect(peerPorts([answer('a'), silent('b')])).toEqual(['a:7543', 'b:7543', 'c:7543'])
})
