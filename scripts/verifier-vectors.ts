/**
 * Writes a file of test vectors (docs/reference/verification.md "Test vectors"). `exports` comes from a real node, so its keys and times
 * are new each time. The others always have the same bytes.
 */
import { writeFileSync } from 'node:fs'
import { makeEvidenceVectors } from '../test/conformance/verifier/evidence-vectors.ts'
import { makeExportVectors } from '../test/conformance/verifier/live-cluster.ts'
import { makeNumberedVectors } from '../test/conformance/verifier/numbered-vectors.ts'
import { makeProofVectors } from '../test/conformance/verifier/proof-vectors.ts'
import { makeTrailVectors } from '../test/conformance/verifier/trail-vectors.ts'
import { pathOf, vectorFiles } from '../test/conformance/verifier/vectors.ts'
import { startProcesses } from '../test/integration/processes.ts'

const name = vectorFiles.find((each) => each === process.argv.slice(2).join(' '))
if (name === undefined) throw new TypeError(`Usage: node scripts/verifier-vectors.ts ${vectorFiles.join('|')}`)
const cluster = name === 'exports' ? await startProcesses({ nodes: 1 }) : undefined
try {
  const makers = {
    proofs: makeProofVectors,
    exports: () => makeExportVectors(cluster!),
    trails: makeTrailVectors,
    evidence: makeEvidenceVectors,
    numbered: makeNumberedVectors,
  }
  const vectors = await makers[name]()
  writeFileSync(pathOf(name), `${JSON.stringify(vectors, undefined, 2)}\n`)
} finally {
  await cluster?.close()
}
