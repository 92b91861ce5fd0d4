/** `cipherlog receipt verify`: verifies offline that a leaf is in the log, or what a disclosed record says. */
import { UsageError } from '@cipherlog/common/exit-codes'
import { readBytes, writeNew } from '@cipherlog/common/files'
import { CipherlogError, DecodeError, PolicyError, toHex } from '@cipherlog/core'
import {
  appendOperation,
  erasesPartition,
  partitionIdBytes,
  verdictName,
  verdicts as verdictNumbers,
  type TrustPolicy,
} from '@cipherlog/format'
import { hexBytes, integer } from '../../arguments/arguments.ts'
import type { CliCommand } from '../../session/context.ts'
import type { Output } from '../../terminal/output.ts'
import { readPolicyChain } from './policy-chain-file.ts'

interface VerifyOptions {
  readonly policy?: string
  readonly bundle?: string
  readonly command?: number
  readonly requireApplied?: true
  readonly allowRejected?: true
  readonly trustReplicas?: true
  readonly out?: string
  readonly trustWriter?: true
  readonly requireSignature?: true
  readonly writerKey?: Uint8Array
  readonly policyChain?: string
}

/** A decoding error alone does not tell the user that they have named the wrong file. */
function namingFiles<T>(receipt: string, bundle: string | undefined, verify: () => T): T {
  try {
    return verify()
  } catch (cause) {
    if (!(cause instanceof DecodeError)) throw cause
    const orBundle = bundle === undefined ? '' : `, or ${bundle} is not a bundle`
    const message = `${receipt} is not a receipt${orBundle}. Name a file that --receipt or \`cipherlog disclose\` wrote. Decoding failed with: ${cause.message}`
    throw new CipherlogError(cause.code, message, { cause, details: cause.details })
  }
}

export function addReceipt(program: CliCommand): void {
  const receipt = program.command('receipt').description('verify the receipt of a write, or a disclosure')
  receipt
    .command('verify')
    .description('verify a receipt or a disclosure offline')
    .argument('<file>', 'a receipt, as `put --receipt` writes it, or a disclosure')
    .option('--policy <file>', 'the trust policy; default: the one in the cluster directory')
    .option('--bundle <file>', 'the signed bundle that the receipt is about')
    .option('--command <n>', 'the index of the command in the bundle, from 0', integer(0, 255))
    .option('--allow-rejected', 'accept the receipt of a command that was rejected, or that a restore has removed')
    .addOption(receipt.createOption('--require-applied').conflicts('allowRejected').hideHelp())
    .option(
      '--trust-writer',
      'accept a disclosed value from before rules 5, whose writer could have prepared a second content',
    )
    .option('--trust-replicas', 'accept a disclosure of version 1, which present or former replicas could have forged')
    .addOption(receipt.createOption('--require-signature').conflicts('trustReplicas').hideHelp())
    .option('--writer-key <hex>', 'refuse a disclosure unless this public key has signed its record', (text) =>
      hexBytes(text, 32, '--writer-key'),
    )
    .option(
      '--policy-chain <file>',
      "refuse a disclosure that disagrees with this newer copy of the trail's policy-chain",
    )
    .option(
      '--out <file>',
      'save the value of a valid disclosure in a new file: bytes and texts as they are, other values as JSON',
    )
    .onClosedPipe('finish')
    .handle(async ({ output, readPolicy }, file: string, options: VerifyOptions) => {
      if (options.command !== undefined && options.bundle === undefined) {
        throw new UsageError('--command counts the commands of a bundle; name it with --bundle.')
      }
      const { verifyReceipt } = await import('@cipherlog/registry')
      const { verdictTexts } = await import('@cipherlog/format/verdict-texts')
      const { beginsAsDisclosure, disclosureBytesMax } = await import('@cipherlog/format/disclosure')
      const bytes = await readBytes(file, disclosureBytesMax)
      const trustPolicy = await readPolicy(options.policy)
      if (beginsAsDisclosure(bytes)) return showDisclosure(output, bytes, trustPolicy, options)
      if (options.requireSignature === true || options.writerKey !== undefined) {
        const message = `${file} is not a disclosure, and only a disclosure proves the writer's signature. Ask for one, or leave out --require-signature and --writer-key.`
        throw new PolicyError('ERR_POLICY_SIGNATURE', message)
      }
      if (options.policyChain !== undefined)
        throw new UsageError(
          `${file} is not a disclosure. Compare a receipt with the trail by \`audit verify --earlier\`.`,
        )
      if (options.out !== undefined)
        throw new UsageError(`${file} is not a disclosure, so it has no value to save; leave out --out.`)
      if (options.trustWriter === true) output.warn('--trust-writer has no effect, because a receipt shows no value.')
      if (options.trustReplicas === true) output.warn('--trust-replicas has no effect, because it is for a disclosure.')
      const input = {
        receipt: bytes,
        trustPolicy,
        ...(options.bundle === undefined ? {} : { bundle: await readBytes(options.bundle) }),
        ...(options.command === undefined ? {} : { command: options.command }),
      }
      const verified = namingFiles(file, options.bundle, () => verifyReceipt({ ...input, requireApplied: false }))
      const { position, leafRecord, checkpoint, verdict, head, number, lostInRestore } = verified
      const logTime = new Date(leafRecord.logTime).toISOString()
      const verdicts = (leafRecord.verdicts ?? []).map(verdictName)
      // The name of a verdict alone, such as `changed`, can read like a success.
      const inWords = (each: number): string =>
        each === verdictNumbers.applied ? 'applied' : `rejected (${verdictName(each)})`
      const concerned = verdict === undefined ? (leafRecord.verdicts ?? []) : [verdict]
      const rejected = concerned.filter((each) => each !== verdictNumbers.applied)
      const caveats = [
        ...(rejected.length === 0
          ? []
          : [
              concerned.length === 1
                ? 'the command was rejected'
                : `${rejected.length} of ${concerned.length} commands were rejected`,
            ]),
        ...(lostInRestore === true ? ['a restore has removed this leaf from the log'] : []),
      ]
      const isErasure = head !== undefined && verdict === verdictNumbers.applied && erasesPartition(head)
      const key = isErasure || head?.op === appendOperation || number !== undefined ? head?.key : undefined
      const partitionId = key?.length === partitionIdBytes ? toHex(key) : undefined
      const value = {
        position,
        logTime,
        verdicts,
        applied: rejected.length === 0,
        ...(lostInRestore === undefined ? {} : { lostInRestore }),
        ...(verdict === undefined ? {} : { verdict: verdictName(verdict) }),
        ...(head === undefined ? {} : { namespace: head.namespace, operation: head.op }),
        ...(partitionId === undefined ? {} : { partitionId }),
        ...(number === undefined ? {} : { number }),
        ...(isErasure ? { erasesPartition: true } : {}),
        checkpoint: {
          origin: checkpoint.origin,
          size: checkpoint.size,
          rootHash: checkpoint.rootHash,
          rescued: checkpoint.rescued,
        },
      }
      const text = [
        `position  ${position}`,
        `log time  ${logTime}`,
        `verdicts  ${leafRecord.verdicts?.map(inWords).join(', ') || 'none'}`,
        ...(head === undefined ? [] : [`command   ${head.op} in ${head.namespace}: ${inWords(verdict!)}`]),
        ...(partitionId === undefined ? [] : [`partition ${partitionId}`]),
        ...(number === undefined ? [] : [`number    ${number}`]),
        ...(isErasure ? [`effect    erases the whole partition ${partitionId} in ${head.namespace}`] : []),
        ...[...new Set(rejected)].map((each) => `reason    ${verdictTexts(each)[0]}.`),
        `tree      ${checkpoint.size} leaves, ${checkpoint.rescued ? 'signed by operators in a rescue' : 'cosigned'} ${new Date(checkpoint.cosignedAtSeconds * 1000).toISOString()}`,
        caveats.length === 0
          ? 'valid'
          : `${options.allowRejected ? 'valid, but' : 'NOT ACCEPTED:'} ${caveats.join(', and ')}`,
      ]
      output.result(value, text.join('\n'))
      if (options.allowRejected !== true) verifyReceipt({ ...input, requireApplied: options.requireApplied })
    })
}

async function showDisclosure(
  output: Output,
  disclosure: Uint8Array,
  trustPolicy: TrustPolicy,
  { bundle, out: wanted, trustWriter, trustReplicas, allowRejected, writerKey, policyChain }: VerifyOptions,
): Promise<void> {
  if (bundle !== undefined) throw new UsageError('A disclosure contains its bundle; leave out --bundle and --command.')
  if (allowRejected === true) output.warn('--allow-rejected has no effect, because it is for a receipt.')
  const { verifyDisclosure } = await import('@cipherlog/verify')
  const { disclosureText, valueFile } = await import('@cipherlog/verify/disclosure/disclosure-text')
  const demanded = {
    writerKey,
    policyChain: policyChain === undefined ? undefined : await readPolicyChain(policyChain),
  }
  const input = { disclosure, trustPolicy, trustWriter, ...demanded }
  // The record of version 1 is shown before it is refused, but it is not saved.
  const verified = verifyDisclosure({ ...input, requireSignature: false })
  const isRefused = verified.restsOn === 'quorum' && trustReplicas !== true
  const out = isRefused ? undefined : wanted
  const { facts, notProven, mayBeOfOperators, file } = disclosureText(verified, demanded)
  if (out !== undefined) {
    if (verified.value === undefined)
      throw new UsageError(`A disclosed ${verified.op} has no value to save; leave out --out.`)
    await writeNew(out, (file ?? valueFile(verified.value)).bytes, 0o600)
  }
  const { op: operation, logTime, expiresAt, ...others } = verified
  const times = { logTime: new Date(logTime), expiresAt: expiresAt === undefined ? undefined : new Date(expiresAt) }
  const conditions = [
    ...(verified.binding === 'writer' ? ['its writer was honest'] : []),
    ...(verified.restsOn === 'quorum' ? ['no quorum of present or former replicas has forged it'] : []),
    ...(mayBeOfOperators
      ? ['no present or former operators have forged it; check that with --writer-key or --policy-chain']
      : []),
  ]
  const text = [
    ...facts.map(([label, fact]) => `${label.padEnd(9)} ${fact}`),
    ...(out !== undefined ? [`The value is saved in ${out}.`] : file ? ['Save the value with --out FILE.'] : []),
    'It does not prove',
    ...notProven.map((each) => `- ${each}`),
    isRefused
      ? 'NOT ACCEPTED: replicas could have forged it'
      : conditions.length === 0
        ? 'valid'
        : `valid, if ${conditions.join(' and ')}`,
  ]
  output.result({ ...others, operation, ...times, applied: true, notProven }, text.join('\n'))
  if (isRefused) verifyDisclosure(input)
}
