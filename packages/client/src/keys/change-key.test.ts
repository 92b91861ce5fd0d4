import { toHex, type CipherlogError } from '@cipherlog/core'
import { entryKinds } from '@cipherlog/format'
import { expect, test } from 'vitest'
import { Keyring } from './keyring.ts'
import type { CommandOutcomeUnknownError } from '../write/sent-commands.ts'
import { testGenesis } from '../fixtures/test-log.fixture.ts'
import { testWorld } from '../fixtures/test-world.fixture.ts'
import { waitingClock } from '../fixtures/waiting-clock.fixture.ts'

const rules5 = async () => testWorld(await testGenesis({ rulesVersion: 5 }))
/** A keyring of its own, as on another machine, or in a process that starts anew. */
const copyOf = (keyring: Keyring) => Keyring.fromBytes(keyring.toBytes())

test('a client changes its key without an operator, and writes continue meanwhile', async () => {
  const { connect, testLog, keyring, identity } = await rules5()
  const log = await connect()
  const orders = log.kv<number>('orders')
  await orders.put('before', 0)
  let isOver = false
  const writes = (async () => {
    const done = []
    for (let i = 1; !isOver; i++) {
      done.push(await orders.put(`during ${i}`, i))
      await new Promise(setImmediate)
    }
    return done
  })()
  const event = await log.changeKey().finally(() => (isOver = true))
  const during = await writes
  expect(event!.number).toBe(testLog.ledger.registry.head.number)
  expect(during.every(({ duplicate }) => !duplicate)).toBe(true)
  await orders.put('after', 1)

  const next = keyring.identity(log.cluster)!
  expect(toHex(next.secretKey)).not.toBe(toHex(identity.secretKey))
  expect(next).toEqual({ client: identity.client, secretKey: log.identity!.secretKey })
  expect(testLog.ledger.registry.client(identity.client)!.grants).toHaveLength(1)
  // Readers verify what the earlier key has signed.
  const names = ['before', ...during.map((_, i) => `during ${i + 1}`), 'after']
  const reader = await connect({ keyring: copyOf(keyring) })
  for (const name of names) expect((await reader.kv('orders').get(name))?.client).toEqual(identity.client)
  const applied = testLog.proposals(entryKinds.commandBundle).length
  expect(applied).toBeGreaterThanOrEqual(names.length)
})

test('a command that the log gets after the change is signed again, and applied once', async () => {
  const { connect, testLog } = await rules5()
  const log = await connect()
  await log.log('audit').append('before')
  let arrive = () => {}
  const isChanged = new Promise<void>((resolve) => (arrive = resolve))
  const refused: unknown[] = []
  testLog.intercept = async ({ method, args }, next) => {
    if (method !== 'propose' || (args[0] as { kind: number }).kind !== entryKinds.commandBundle) return next()
    await isChanged
    return next().catch((error: unknown) => {
      refused.push(error)
      throw error
    })
  }
  const late = log.log('audit').append('on its way')
  await new Promise((resolve) => setTimeout(resolve, 20))
  await log.changeKey()
  arrive()
  expect(await late).toMatchObject({ verdict: 'applied', duplicate: false })
  expect(refused).toMatchObject([{ code: 'ERR_SIGNATURE' }])
  const { entries } = await log.read({ namespace: 'audit' })
  const applied = entries.filter(({ verdictName }) => verdictName === 'applied')
  expect(applied.map(({ value }) => value)).toEqual(['before', 'on its way'])
})

test('a reader that connected before the change verifies what the new key has signed', async () => {
  const { connect, keyring } = await rules5()
  const reader = await connect({ keyring: copyOf(keyring) })
  const log = await connect()
  await log.changeKey()
  await log.kv('orders').put('after', 1)
  expect(await reader.kv('orders').get('after')).toMatchObject({ value: 1 })
})

test('an outdated copy of the keyring is locked out, with an error that says what to do', async () => {
  const { connect, keyring } = await rules5()
  const copy = copyOf(keyring)
  const elsewhere = await connect({ keyring: copy })
  await elsewhere.kv('orders').put('a', 1)
  await (await connect()).changeKey()
  const refused = elsewhere.kv('orders').put('b', 2)
  await expect(refused).rejects.toMatchObject({ code: 'ERR_POLICY_CLIENT', details: { reason: 'changed' } })
  await expect(refused).rejects.toThrow(/Copy the keyring.*revoke the client/)
  await expect(elsewhere.changeKey()).rejects.toMatchObject({ code: 'ERR_POLICY_CLIENT' })
  const late = await connect({ keyring: copy })
  await expect(late.kv('orders').put('c', 3)).rejects.toMatchObject({ code: 'ERR_POLICY_CLIENT' })
})

test('after a restore to before a key change, the client signs with its earlier key again', async () => {
  const { connect, keyring, identity, testLog } = await rules5()
  const { client } = identity
  const { cluster } = testLog.trustPolicy
  // The log that the restore has ended had taken two changes.
  for (let change = 0; change < 2; change++) {
    keyring.add({ type: 'nextClient', cluster, client, secretKey: keyring.newSigningKey() })
    keyring.replaceClientKey(cluster, client)
  }
  const log = await connect({ keyring: copyOf(keyring) })
  await log.kv('orders').put('a', 1)
  expect(log.identity!.secretKey).toEqual(identity.secretKey)
  await log.changeKey()
  await log.kv('orders').put('b', 2)
  expect(log.identity!.secretKey).not.toEqual(identity.secretKey)
})

test('a crash between the key event and saving the keyring loses no key, and the next call completes the change', async () => {
  const { connect, testLog, keyring, identity } = await rules5()
  // What a file would hold after each save.
  const saved: Uint8Array[] = []
  const own = Keyring.fromBytes(keyring.toBytes(), (content) => Promise.resolve(void saved.push(content)))
  const log = await connect({ keyring: own })
  await log.changeKey()
  expect(saved.length, 'before the event and after it').toBe(2)
  const proposals = testLog.calls.filter(({ method }) => method === 'propose').length
  const crashed = Keyring.fromBytes(saved[0]!)
  expect(crashed.identity(log.cluster)).toEqual({ ...identity, nextSecretKey: log.identity!.secretKey })
  const again = await connect({ keyring: crashed })
  await again.kv('orders').put('after the crash', 1)
  expect(crashed.identity(log.cluster)).toEqual(own.identity(log.cluster))
  const other = await connect({ keyring: Keyring.fromBytes(saved[0]!) })
  expect(await other.changeKey(), 'it is in force already').toBeUndefined()
  expect(proposals).toBeGreaterThan(0)
})

test('a crash before the event is announced uses the same key again', async () => {
  const { connect, testLog, keyring } = await rules5()
  testLog.intercept = ({ method }, next) =>
    method === 'propose' ? Promise.reject(new Error('the process ends')) : next()
  const saved: Uint8Array[] = []
  const own = Keyring.fromBytes(keyring.toBytes(), (content) => Promise.resolve(void saved.push(content)))
  await expect((await connect({ keyring: own })).changeKey()).rejects.toThrow('the process ends')
  testLog.intercept = (_call, next) => next()
  const crashed = Keyring.fromBytes(saved.at(-1)!)
  const log = await connect({ keyring: crashed })
  const next = log.identity!.nextSecretKey!
  await log.kv('orders').put('with the present key', 1)
  await log.changeKey()
  expect(log.identity!.secretKey).toEqual(next)
})

test('a command without an answer is applied once, although the key has changed since', async () => {
  const { connect, testLog } = await rules5()
  const log = await connect({ proposeMsMax: 100, clock: waitingClock(testLog.clock) })
  const orders = log.kv('orders')
  await orders.put('a', 0)
  const lost = async (isApplied: boolean): Promise<CommandOutcomeUnknownError> => {
    testLog.intercept = async ({ method, args }, next) => {
      if (method !== 'propose' || (args[0] as { kind: number }).kind !== entryKinds.commandBundle) return next()
      if (isApplied) await next()
      const { CipherlogError } = await import('@cipherlog/core')
      throw new CipherlogError('ERR_TIMEOUT', 'no answer')
    }
    const error = await orders.put(`applied ${isApplied}`, 1).catch((thrown: unknown) => thrown)
    testLog.intercept = (_call, next) => next()
    expect(error).toMatchObject({ code: 'ERR_OUTCOME_UNKNOWN' })
    return error as CommandOutcomeUnknownError
  }
  const [yes, no] = [await lost(true), await lost(false)]
  await log.changeKey()
  expect((await yes.resend()).duplicate).toBe(true)
  await expect(no.resend()).rejects.toSatisfy(({ message }: CipherlogError) =>
    message.includes('never will be; write it again'),
  )
  expect(await orders.get('applied false')).toBeUndefined()
})

test('a client can change its key once an hour, and operators can revoke it under any key', async () => {
  const { connect, testLog, operator, identity } = await rules5()
  const log = await connect()
  await log.changeKey()
  await expect(log.changeKey()).rejects.toMatchObject({ code: 'ERR_REGISTRY_KEY_STATE' })
  testLog.clock.time += 3_600_000
  await log.changeKey()
  await operator.submit({ type: 'revokeClient', client: identity.client, reason: 'stolen' })
  await expect(log.kv('orders').put('a', 1)).rejects.toMatchObject({ code: 'ERR_REJECTED_REVOKED' })
  testLog.clock.time += 3_600_000
  await expect(log.changeKey()).rejects.toMatchObject({ code: 'ERR_POLICY_REVOKED' })
})

test('in a cluster with many logs, the client keeps writing to groups that learn of the change later', async () => {
  const { connect, testLog, operator } = await rules5()
  await operator.enableGroups()
  const [group] = testLog.groups
  const log = await connect()
  await log.log('audit').append('before')
  const changing = log.changeKey()
  const inRootLog = () => testLog.ledger.registry.client(log.identity!.client)!.earlierKeys
  await expect.poll(inRootLog).toHaveLength(1)
  const other = await connect()
  const writes = [log.log('audit').append('in its session'), other.log('audit').append('in a new session')]
  await new Promise((resolve) => setTimeout(resolve, 300))
  expect(group!.ledger.registry.client(log.identity!.client)!.earlierKeys).toBeUndefined()
  await group!.follow()
  expect(await Promise.all(writes)).toMatchObject([{ verdict: 'applied' }, { verdict: 'applied' }])
  expect((await changing)?.openGroups).toBeUndefined()
})

test('a program continues by itself when another process has changed the key in the same keyring file', async () => {
  const { connect, testLog, keyring } = await rules5()
  let file = keyring.toBytes()
  const processOf = () => {
    let known = file
    return Keyring.fromBytes(
      file,
      (content) => Promise.resolve(void (known = file = content)),
      () => Promise.resolve(known === file ? undefined : (known = file)),
    )
  }
  const program = await connect({ keyring: processOf() })
  const lines = program.log('audit')
  await lines.append('before')
  let isOver = false
  const writes = (async () => {
    for (let i = 0; !isOver; i++) {
      await lines.append(i)
      await new Promise((resolve) => setTimeout(resolve, 1))
    }
  })()
  const command = await connect({ keyring: processOf() })
  await command.changeKey()
  await command.close()
  for (let i = 0; i < 5; i++) await lines.append(`after ${i}`)
  isOver = true
  await writes
  expect(Keyring.fromBytes(file).identity(program.cluster)!.secretKey).toEqual(program.identity!.secretKey)
  expect(testLog.ledger.registry.client(program.identity!.client)!.earlierKeys).toHaveLength(1)
})
