import { Registry } from 'prom-client'
import { expect, test } from 'vitest'
import type { LogFields } from '@cipherlog/core'
import type { NodeApi } from '../../node-api.ts'
import type { Problem } from '../../problem.ts'
import { Findings } from './findings.ts'

const begin = 1_700_000_000_000

function testFindings() {
  const world = { ms: 0, problems: [] as Problem[], lines: [] as string[] }
  const say = (_fields: LogFields, message: string) => void world.lines.push(message)
  const findings = new Findings({
    clock: { now: () => begin + world.ms, monotonic: () => world.ms },
    logger: { warn: say, info: say },
    disk: () => undefined,
  })
  findings.add(() => world.problems)
  const pass = (seconds: number) => {
    for (let i = 0; i < seconds * 2; i++) {
      world.ms += 500
      findings.tick()
    }
  }
  return { world, findings, pass }
}

const clock: Problem = {
  code: 'clock-wrong',
  severity: 'warning',
  subject: 'replica c3',
  says: 'the clock of replica c3 is 60 minutes ahead',
  action: 'set it',
}
const leader: Problem = {
  code: 'no-leader',
  severity: 'critical',
  subject: 'cluster',
  says: 'no leader',
  isUnready: true,
}

test('a finding keeps its start time while its text changes', () => {
  const { world, findings, pass } = testFindings()
  world.problems = [clock]
  pass(10)
  const later = { ...clock, says: 'the clock of replica c3 is 61 minutes ahead' }
  world.problems = [later]
  pass(10)
  expect(findings.list()).toEqual([{ ...later, since: begin + 500 }])
  world.problems = []
  expect(findings.list()).toEqual([])
  // It comes again later: that is another one.
  pass(10)
  world.problems = [clock]
  expect(findings.list()).toEqual([{ ...clock, since: begin + world.ms }])
})

test('missing history is a finding at once only if a backup must stay for it', () => {
  const { world, findings } = testFindings()
  const missing: Problem = { code: 'history-missing', severity: 'warning', subject: 'replica c3', says: 'it lacks' }
  world.problems = [missing]
  expect(findings.list()).toEqual([])
  world.problems = [{ ...missing, isPrompt: true }]
  expect(findings.list()).toEqual([{ ...missing, since: begin }])
})

test('an election makes a node unready, but is a finding only if it lasts; the worst finding comes first', () => {
  const { world, findings, pass } = testFindings()
  world.problems = [clock, leader]
  pass(2)
  expect(findings.ready()).toEqual({ ok: false, reasons: [`${clock.says}; set it`, 'no leader'] })
  expect(findings.list().map(({ code }) => code)).toEqual(['clock-wrong'])
  pass(5)
  expect(findings.list().map(({ code }) => code)).toEqual(['no-leader', 'clock-wrong'])
  expect(findings.list()[0]).not.toHaveProperty('isUnready')
})

test('each finding is logged once when it starts, and once when it ends', () => {
  const { world, pass } = testFindings()
  world.problems = [clock, leader]
  pass(3)
  expect(world.lines).toEqual([`${clock.says}; set it`])
  world.problems = [clock]
  pass(20)
  world.problems = []
  pass(20)
  // The election was over before it was a finding.
  expect(world.lines.slice(1)).toEqual([`resolved: ${clock.says}`])
})

test('status lists findings as warnings, except transient ones', () => {
  const { world, findings, pass } = testFindings()
  const note: Problem = { ...clock, code: 'replaying', severity: 'info', says: 'the log is replayed' }
  world.problems = [clock, note]
  pass(1)
  const node = findings.watched({ status: () => ({ peerId: 'a1' }) } as NodeApi)
  expect(node.status()).toMatchObject({ peerId: 'a1', clockMs: begin + 1_000, warnings: [`${clock.says}; set it`] })
  expect(node.findings?.()).toHaveLength(2)
})

test('information that a new leader still lacks is not a finding', () => {
  const { world, findings, pass } = testFindings()
  world.problems = [{ ...clock, code: 'follower-behind' }]
  pass(3)
  expect(findings.list()).toEqual([])
  pass(5)
  expect(findings.list()).toHaveLength(1)
})

test('the wrapper for findings passes on the current key event number of the log', () => {
  const log = { followed: 3 }
  const facade = {
    get followed() {
      return log.followed
    },
  }
  const node = testFindings().findings.watched(facade as NodeApi)
  log.followed = 4
  expect(node.followed).toBe(4)
})

test('each finding is a metric series while it lasts', async () => {
  const { world, findings } = testFindings()
  const registry = new Registry()
  findings.observe(registry)
  world.problems = [clock, { ...clock, subject: 'replica b2' }]
  const series = 'cipherlog_finding{code="clock-wrong",severity="warning",subject="replica c3"} 1\n'
  expect(await registry.metrics()).toContain(series)
  world.problems = []
  expect(await registry.metrics()).not.toContain('clock-wrong')
})

test('many findings with one code do not hide another code from the metrics', async () => {
  const { world, findings } = testFindings()
  const registry = new Registry()
  findings.observe(registry)
  world.problems = [
    ...Array.from({ length: 150 }, (_, i) => ({ ...leader, subject: `group ${i}`, isPrompt: true })),
    clock,
  ]
  const metrics = await registry.metrics()
  expect(metrics.match(/no-leader/g)).toHaveLength(100)
  expect(metrics).toContain('clock-wrong')
})
