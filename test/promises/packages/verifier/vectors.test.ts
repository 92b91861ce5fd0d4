/** The product and the example verifier agree with the published vectors, and with each other on changed input. */
import { spawnSync } from 'node:child_process'
import { cpSync, globSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { decodeTrustPolicy, verifyDisclosure } from '@cipherlog/verify'
import { disclosureText } from '@cipherlog/verify/disclosure/disclosure-text'
import { fromHex, toHex } from '@cipherlog/core'
import { sealValue } from '@cipherlog/crypto/seal'
import { byForm } from '@cipherlog/testkit/long-form'
import { keyOf, opaque } from '@cipherlog/testkit/paper-keys'
import { ed25519, ED25519_TORSION_SUBGROUP } from '@noble/curves/ed25519.js'
import { checkPublicKey } from '@cipherlog/crypto/signature'
import ts from 'typescript'
import { describe, expect, test } from 'vitest'
import { isValidKey } from '../../../../examples/verifier/primitives.ts'
import { decodeContent } from '../../../../examples/verifier/value.ts'
import * as product from '../../../../packages/value/src/content.ts'
import {
  attempt,
  byExample,
  byProduct,
  expectOfflineOutcome,
  folderWith,
  withBuffers,
} from '../../../conformance/verifier/both-verifiers.ts'
import { makeEvidenceVectors } from '../../../conformance/verifier/evidence-vectors.ts'
import { makeNumberedVectors } from '../../../conformance/verifier/numbered-vectors.ts'
import { makeProofVectors } from '../../../conformance/verifier/proof-vectors.ts'
import { makeTrailVectors } from '../../../conformance/verifier/trail-vectors.ts'
import {
  bytesOf,
  exportInputOf,
  publishedExports,
  type ExportVectors,
  joinParts,
  type ProofVectors,
  readVectors,
} from '../../../conformance/verifier/vectors.ts'

const root = join(import.meta.dirname, '../../../..')
const [proofs, exports] = [readVectors('proofs') as ProofVectors, readVectors('exports') as ExportVectors]
const [evidence, numbered] = [readVectors('evidence') as ExportVectors, readVectors('numbered') as ExportVectors]
const inputs = proofs.vectors.map((vector) => ({ ...vector, file: joinParts(proofs, vector) }))

describe('the vectors', () => {
  test('for receipts and disclosures are those that scripts/verifier-vectors.ts writes', () => {
    expect(proofs).toEqual(makeProofVectors())
  })

  test('for forged trails are those that scripts/verifier-vectors.ts writes', async () => {
    expect(readVectors('trails')).toEqual(await makeTrailVectors())
  })

  test('for self-contained exports are those that scripts/verifier-vectors.ts writes', async () => {
    expect(evidence).toEqual(await makeEvidenceVectors())
    expect(numbered).toEqual(await makeNumberedVectors())
  })

  test('name sections of the reference as their steps', () => {
    const page = readFileSync(join(root, 'docs/reference/verification.md'), 'utf8').toLowerCase()
    const steps = [...inputs, ...publishedExports().map(({ vector }) => vector)].flatMap(
      ({ refused }) => refused?.[0] ?? [],
    )
    expect(steps.filter((step) => !page.includes(`## ${step.replaceAll('-', ' ')}\n`))).toEqual([])
  })

  test.each(proofs.values)('show the steps by which the SDK seals the value $name', (steps) => {
    const step = (name: string) => fromHex(steps[name]!)
    const input = {
      contentKey: step('contentKey'),
      context: step('H'),
      content: step('content'),
      random: { bytes: () => step('random') },
    }
    expect(toHex(sealValue({ ...input, valueFormat: steps.keyCommitment === '' ? undefined : 2 }))).toBe(
      steps.ciphertext,
    )
  })
})

describe('both verifiers', () => {
  test.each(inputs)('give the stated outcome for the $kind $name', (input) => {
    const outcomes = [byExample(input), byProduct(input)]
    expect(outcomes).toMatchObject(input.refused ?? [input.result, input.result])
    if (input.result) expect(outcomes[0]).toEqual(outcomes[1])
  })

  test.each(evidence.vectors)('give the stated outcome offline for the export $name', (vector) =>
    expectOfflineOutcome(evidence, vector),
  )

  test.each(numbered.vectors)('give the stated outcome offline for the export of version 4 $name', (vector) =>
    expectOfflineOutcome(numbered, vector),
  )

  test('accept the same contents after a change of one byte', () => {
    const value = {
      a: [null, true, -25, 1.5, 1e5 + 0.5, 0.1, 5n, 2n ** 53n],
      b: new Date(1500),
      c: Uint8Array.of(1),
      é: {},
    }
    const content = product.encodeContent('n', value, 'p', { t: 'x' })
    const accepted = (outcome: object | string) => (typeof outcome === 'string' ? 'refused' : withBuffers(outcome))
    for (let change = 0; change < 256 * content.length; change += byForm(7, 1)) {
      const changed = Buffer.from(content.with(change >> 8, change & 255))
      const [own, other] = [decodeContent, product.decodeContent].map((decode) =>
        accepted(attempt(() => decode(changed))),
      )
      expect(own, toHex(changed)).toEqual(other)
    }
  })

  test('accept the same public keys', () => {
    const mixed = ED25519_TORSION_SUBGROUP.map((small) =>
      ed25519.Point.fromHex(small).add(ed25519.Point.BASE).toBytes(),
    )
    const random = Array.from({ length: 48 }, (_, at) => opaque(`key ${at}`, 32))
    for (const key of [...ED25519_TORSION_SUBGROUP.map(fromHex), ...mixed, ...random, new Uint8Array(32).fill(255)]) {
      expect(isValidKey(Buffer.from(key)), toHex(key)).toBe(typeof attempt(() => [checkPublicKey(key)]) !== 'string')
    }
  })
})

test('the words for a disclosure that operators alone have made show its restore, and warn unless the recipient has a demand', () => {
  const { file, trustPolicy } = inputs.find(({ name }) => name === 'made-by-operators-alone')!
  const verified = verifyDisclosure({ disclosure: file, trustPolicy: decodeTrustPolicy(bytesOf(trustPolicy)) })
  const { facts, notProven, mayBeOfOperators } = disclosureText(verified)
  expect(Object.fromEntries(facts)).toMatchObject({
    'its key': toHex(keyOf('eve')),
    restore: expect.stringMatching(/^generation 1 from .* operators alone$/) as string,
  })
  expect([mayBeOfOperators, notProven[0]]).toEqual([true, expect.stringContaining('with the whole record')])
  const withKey = disclosureText(verified, { writerKey: verified.writerKey })
  expect([withKey.mayBeOfOperators, withKey.notProven[0]]).toEqual([false, expect.stringContaining('with the time')])
})

describe('the example verifier', () => {
  test("imports only its own files and Node's modules", () => {
    const imports = globSync(join(root, 'examples/verifier/*.ts')).flatMap(
      (path) => ts.preProcessFile(readFileSync(path, 'utf8'), true, true).importedFiles,
    )
    const outside = imports.map(({ fileName }) => fileName).filter((name) => !/^\.\/[\w-]+\.ts$/.test(name))
    expect(new Set(outside)).toEqual(new Set(['node:buffer', 'node:crypto', 'node:fs', 'node:path', 'node:util']))
  })

  test.each(inputs.filter(({ result }) => result))(
    'accepts a flipped bit in the $kind $name only if the product does',
    (input) => {
      for (let at = 0; at < input.file.length; at += byForm(307, 23)) {
        const changed = { ...input, file: Buffer.from(input.file.with(at, input.file[at]! ^ (1 << (at % 8)))) }
        const outcome = byExample(changed)
        if (typeof outcome !== 'string') expect(byProduct(changed), `byte ${at}`).toEqual(outcome)
      }
    },
  )

  test('runs outside the repository, says what it has not checked, and fails on a refusal or a stray option', () => {
    const [vector] = exports.vectors
    const cwd = folderWith(exports, vector!)
    cpSync(join(root, 'examples/verifier'), cwd, { recursive: true })
    const run = (line: string) => {
      const { status, stdout, stderr } = spawnSync(process.execPath, ['main.ts', ...line.split(' ')], {
        cwd,
        encoding: 'utf8',
      })
      return `${status} ${stdout}${stderr}`
    }
    const line = `export export policy --trails . --namespace audit --partition-id ${vector!.options.partitionId}`
    expect(run(`${line} --directory directory.json`)).toMatch(
      /^0 .*"records":3[^]*only a replay[^]*was not audited\.\n$/,
    )
    expect(run(line)).toMatch(/^1 Refused \(exports\): The directory/)
    const { text, policy, options } = exportInputOf(evidence, evidence.vectors[0]!)
    writeFileSync(join(cwd, 'export'), text)
    writeFileSync(join(cwd, 'policy'), policy)
    expect(run(`events export policy --namespace events --partition-id ${options.partitionId}`)).toMatch(
      /^0 .*"records":3[^]*\nNot checked for missing events\. The events match a cosigned log\.\n$/,
    )
    const complete = exportInputOf(numbered, numbered.vectors[0]!)
    writeFileSync(join(cwd, 'export'), complete.text)
    writeFileSync(join(cwd, 'policy'), complete.policy)
    expect(run(`events export policy --namespace events --partition-id ${options.partitionId}`)).toMatch(
      /^0 .*"isComplete":true[^]*\nNo event is missing\.\n$/,
    )
    for (const { name, file, trustPolicy } of inputs.filter((each) => ['one-log', 'version-1'].includes(each.name))) {
      writeFileSync(join(cwd, name), file)
      writeFileSync(join(cwd, 'policy'), bytesOf(trustPolicy))
    }
    expect(run('receipt one-log policy')).toMatch(/^0 [^]*\nvalid\n$/)
    expect(run('receipt one-log policy --require-signature')).toMatch(/^2 Unknown option/)
    expect(run('disclosure version-1 policy --trust-replicas')).toMatch(
      /^0 .*newsletters[^]*Not checked: the writer's signature/,
    )
    expect(run('disclosure version-1 policy')).toMatch(/^1 Refused \(disclosures\)/)
  })
})
