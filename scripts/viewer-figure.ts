/**
 * Writes docs/figures/viewer.png: the viewer with the self-contained export of an invented tenant. The chart shows real log times,
 * so the script appends for about a minute.
 *
 *     npm run viewer-figure
 */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { startViewer, untilVerdict } from '../test/support/viewer.ts'
import { root } from './pack/entries.ts'

const actors = ['user-17', 'user-23', 'user-41', 'api-key-3', 'user-8']
const names = ['Zoë Martin', 'Omar Haddad', 'Mei Tanaka', 'Deploy bot', 'Łukasz Nowak']
const activities = [
  ['access', 'user.login', 'dashboard', 'allowed'],
  ['files', 'file.download', 'contract-2026.pdf', 'allowed'],
  ['access', 'role.grant', 'billing-admin', 'denied'],
  ['billing', 'invoice.approve', 'invoice-1042', 'allowed'],
  ['files', 'file.share', 'roadmap.xlsx', 'allowed'],
  ['access', 'key.rotate', 'production', 'allowed'],
  ['billing', 'plan.change', 'enterprise', 'allowed'],
] as const

await using viewer = await startViewer()
const { log } = viewer.own
let count = 0
function append(subject?: string) {
  const [area, action, target, outcome] = activities[++count % activities.length]!
  const actor = count % actors.length
  const value = {
    version: 1,
    action,
    actor: { id: actors[actor]!, name: names[actor]! },
    target: { name: target },
    context: { ip: `192.0.2.${17 + 31 * actor}` },
    outcome,
  }
  return log.log('events', { partition: 'acme' }).append(value, { tags: { area }, subject })
}

const first = await append()
for (let i = 0; i < 3; i++) await append('acme/user-5')
await log.untilErased(await log.eraseSubject('acme/user-5'), { timeoutMs: 60_000 })
for (const end = Date.now() + 50_000; Date.now() < end; await append())
  await sleep(170 + 120 * Math.sin((end - Date.now()) / 2500 + 1))

const page = await viewer.open({ viewport: { width: 1120, height: 1320 } })
await viewer.receive(page, await viewer.filesOf('acme', first, true))
await untilVerdict(page)
await page.evaluate('scrollTo(0, 0)')
await page.screenshot({ path: join(root, 'docs/figures/viewer.png') })
