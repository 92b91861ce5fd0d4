/** Disclosures of single records, and the receipts of what is read. */
import assert from 'node:assert/strict'
import type { Cipherlog } from '@cipherlog/client'
import { verifyDisclosure, type VerifiedDisclosure } from '@cipherlog/verify'
import { decode, encode, equalBytes } from '@cipherlog/core'
import { disclosure as codec, disclosureV1 } from '@cipherlog/format/disclosure'
import { ruledNamespace, type Command } from '../model.ts'
import type { Scene } from '../scene.ts'
import { by, codeOf, kvOf, oneOf, operation, pick, picked, skipped } from './operation.ts'

/** The step `fill` writes many alike commands, so only the first and the last few of all are disclosed. */
const fromEachEnd = 12

export const disclosing = {
  disclose: operation('read', 4, { by, write: pick, all: oneOf(undefined, undefined, true) }, async (scene, step) => {
    const { commands } = scene.model.stored
    if (commands.length === 0) return skipped
    const log = await scene.handle(step.by)
    for (const { disclosure, shown } of scene.kept.disclosures.slice(-3 * fromEachEnd)) {
      assert.deepEqual(verified(log, disclosure), shown, 'an earlier disclosure')
    }
    const chosen = step.all
      ? new Set([...commands.slice(0, fromEachEnd / 4), ...commands.slice(-fromEachEnd)])
      : [picked(commands, step.write)!]
    for (const command of chosen) await checkDisclosure(scene, log, command)
  }),
}

/** A cluster may have begun under rules whose values have no commitment. */
const verified = ({ trustPolicy }: Cipherlog, disclosure: Uint8Array) =>
  verifyDisclosure({ disclosure, trustPolicy, trustWriter: true })

async function checkDisclosure({ model, kept }: Scene, log: Cipherlog, command: Command): Promise<void> {
  const { position, namespace, op, name, partition, isErased, isNameErased, mayBeDropped } = command
  if (model.get(command) === command) {
    const receipt = await (await kvOf(log, command).get(name))!.receipt()
    assert.equal(receipt.position, position, 'the receipt of a read')
  }
  // Erasing a name may leave its deletions, which hold no value.
  const isGone = op === 'delete' ? isNameErased === true : isErased
  if (namespace === ruledNamespace || isGone) {
    const code = namespace === ruledNamespace ? 'ERR_NOT_DISCLOSABLE' : 'ERR_ERASED'
    return assert.rejects(log.disclose(position), { code }, `the disclosure of ${position}`)
  }
  if (command.isLost === true) return assert.rejects(log.disclose(position), `the disclosure of the lost ${position}`)
  let disclosure: Uint8Array
  try {
    disclosure = await log.disclose(position)
  } catch (error) {
    if (codeOf(error) === 'ERR_ERASED' && (isErased || mayBeDropped)) return
    throw error
  }
  const shown = verified(log, disclosure)
  assert.deepEqual(
    [
      shown.position,
      shown.namespace,
      shown.op,
      shown.name,
      shown.partition,
      shown.value,
      shown.expiresAt !== undefined,
    ],
    [position, namespace, op, name, partition, command.value, command.expiresAt !== undefined],
    'a disclosed record',
  )
  assert.equal(shown.restsOn, 'signature', 'the proof of a disclosed record')
  assert.deepEqual(shown.tags, command.tags, 'the tags of a disclosed record')
  const isInPartition = op === 'append' && partition !== undefined
  const partitionId = isInPartition ? await log.log(namespace, { partition }).partitionId() : undefined
  assert.equal(shown.partitionId, partitionId, 'the partition id of a disclosed record')
  checkFirstVersion(log, disclosure, shown)
  await checkDemands(log, disclosure, shown)
  kept.disclosures.push({ disclosure, shown })
}

/** An honest file has a key of its writer, shows every restore, and agrees with the newest policy chain. */
async function checkDemands(log: Cipherlog, disclosure: Uint8Array, shown: VerifiedDisclosure): Promise<void> {
  const { registry, policy, policyChain } = await log.view.refresh()
  const { publicKey, earlierKeys = [] } = registry.client(shown.client)!
  const writerKey = [publicKey, ...earlierKeys].find((key) => equalBytes(key, shown.writerKey!))
  assert.ok(writerKey && policyChain, 'the key of a disclosed record')
  assert.equal(shown.restores.length, policy.groupStarts.length, 'the restores of a disclosure')
  const demands = { disclosure, trustPolicy: log.trustPolicy, trustWriter: true, policyChain }
  assert.deepEqual(verifyDisclosure({ ...demands, writerKey }), shown, 'a disclosure under the newest chain')
  assert.throws(() => verifyDisclosure({ ...demands, writerKey: new Uint8Array(32) }), {
    code: 'ERR_POLICY_WRITER_KEY',
  })
}

/** Anybody can strip the writer's key from a file, and its label with it. The verifier must then refuse the file, or say so on request. */
function checkFirstVersion(log: Cipherlog, file: Uint8Array, shown: VerifiedDisclosure): void {
  const disclosure = encode(disclosureV1, { ...decode(codec, file), version: 1 })
  const { writerKey: _, ...facts } = shown
  const demands = { trustPolicy: log.trustPolicy, trustWriter: true }
  assert.deepEqual(
    verifyDisclosure({ disclosure, ...demands, requireSignature: false }),
    { ...facts, writer: {}, restsOn: 'quorum' },
    'a disclosure of version 1',
  )
  assert.throws(() => verifyDisclosure({ disclosure, ...demands }), { code: 'ERR_POLICY_SIGNATURE' })
}
