/** Stolen secrets and keyrings. One command, which may be killed, shuts the thief out. */
import assert from 'node:assert/strict'
import { cpSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { Keyring } from '@cipherlog/client'
import { decodeSecret } from '@cipherlog/client/client-secret'
import { encodeSecret } from '@cipherlog/operator'
import * as fc from 'fast-check'
import type { Scene } from '../scene.ts'
import type { Interruption } from '../world/cluster.ts'
import { access, checkAccess, grantsFor } from './access.ts'
import { backUp } from './backups.ts'
import { endWatches } from './following.ts'
import { checkLookups } from './indexes.ts'
import { codeOf, operation } from './operation.ts'
import { checkSums, checkValues } from './reads.ts'
import { writeEverywhere } from './writes.ts'

/** About as many changes of files and requests as the replacement of the operator's keyring has. That of a secret has fewer. */
export const effectsMax = 420

const killedAfter = fc.option(fc.noBias(fc.integer({ min: 1, max: effectsMax })), { nil: undefined, freq: 3 })

export const thefts = {
  /** The service's secret is stolen. At the end of such a run, the operator's own keyring is stolen too. */
  theft: operation('alone', 3, { killedAfter }, async (scene, step) => {
    const { cluster, copies, history, kept } = scene
    if (kept.service === undefined)
      await access.regrant.run(scene, { reads: ['people'], keys: 'options', rewraps: false })
    const { name, secret: stolen, reads } = kept.service!
    const [admin, thief] = [await scene.handle('admin'), await scene.serviceHandle()]
    history.hasNewNameKey = true
    let secret: string
    if (step.killedAfter === undefined) {
      const successor = new Keyring()
      await (await scene.operator()).replaceClient(thief.identity!.client, { stolen: true, successor })
      secret = encodeSecret({ ...decodeSecret(stolen), trustPolicy: admin.trustPolicy, keyring: successor })
    } else {
      const out = join(scene.folder, `secret-${scene.next()}`)
      await cluster.run(step, 'clients', 'replace', name, '--stolen', '--out', out)
      secret = readFileSync(out, 'utf8')
    }
    await copies.taken(name)
    copies.replaced(name)
    await scene.close([name])
    kept.secrets.set(`${name} (stolen ${scene.next()})`, stolen).set(name, secret)
    kept.service = { name, secret, reads }
    kept.ownThefts.push(step)
    // A restore from an older backup has the stolen client, but not its successor, so the manual demands a new one.
    kept.backups.length = 0
    await checkAccess(scene)
    const { registry } = await admin.view.refresh()
    const granted = registry.clients().findLast(({ label }) => label === name)!.grants
    assert.deepEqual(
      granted.map(({ namespaces, operations }) => [namespaces, ...operations].sort()),
      grantsFor(reads).map((grant) => grant.split(/[:,]/).sort()),
      'the grants of a successor',
    )
    await checkNoIndexExposed(scene)
  }),
}

export async function answerOwnThefts(scene: Scene): Promise<void> {
  if (scene.kept.ownThefts.length === 0) return
  await scene.cluster.start()
  await endWatches(scene)
  for (const step of scene.kept.ownThefts) await answerOwnTheft(scene, step)
  // The command has asked for both.
  if (scene.safe.kit !== undefined) await scene.entrance.makeKit(scene.safe.kit, {})
  await backUp(scene)
  const log = await scene.handle('veteran')
  await checkValues(scene, log)
  await checkSums(scene, log)
  await checkLookups(scene, log)
}

/** The thief has added a reader. Neither it nor the stolen keyring signs or opens anything afterwards. */
async function answerOwnTheft(scene: Scene, step: Interruption): Promise<void> {
  const { cluster, copies, kept } = scene
  await scene.close()
  const [thief, mole] = [`laptop-${scene.next()}`, `mole-${scene.next()}`]
  const laptop = join(scene.folder, thief)
  cpSync(cluster.directory, laptop, { recursive: true, filter: (path) => !/\/(nodes|data)[.\d]*$/.test(path) })
  const since = new Date(Date.now()).toISOString()
  const asThief = ['--dir', laptop, 'clients', 'add']
  const { secret } = await cluster.command<{ secret: string }>(
    ...asThief,
    mole,
    '--read',
    '--grant',
    'people:put',
    '--secret',
    '--yes',
  )
  kept.secrets.set(mole, secret)
  await cluster.run(step, 'clients', 'replace', 'me', '--stolen', '--since', since, '--yes')
  for (const client of [mole, thief]) await copies.taken(client)
  // The command has asked for a backup of the keyring, which has a new reader.
  copies.replaced('me')
  scene.safe.renewFirst()
  await writeEverywhere(scene)
  await copies.check(true)
  await assert.rejects(cluster.command(...asThief, 'other', '--grant', 'people', '--secret'), /ERR_KEY_MISSING/)
  const stolen = await cluster.open(laptop)
  assert.match(
    (await stolen.kv('people').put('bob', 1).catch(codeOf)) as string,
    /^ERR_.*(REVOKED|CLIENT|KEY_MISSING)$/,
  )
  await stolen.close()
  await checkNoIndexExposed(scene)
}

async function checkNoIndexExposed(scene: Scene): Promise<void> {
  const { warnings } = await (await scene.operator()).checkAccess()
  assert.ok(!warnings.some(({ code }) => code === 'index-exposed'), 'the thief has the key of an index')
}
