/**
 * The areas of the product, for `.ci/nightly AREA`. A test file of any tier belongs to each area whose words are in its path.
 * `node test/areas.ts AREA` prints them.
 */
import { join } from 'node:path'
import { globSync } from './support/glob.ts'

export const areas: Readonly<Record<string, RegExp>> = {
  recovery:
    /recover|backup|restor|rescue|follow|kit\b(?<!testkit)|disaster|worst-day|undo|rolled-back|lost-|losses|holes|past-values/,
  keys: /key|operator|access|grant|revoc|reader|token|secret|passphrase|rewrap|people|which-cluster|envelope/,
  erasure: /eras|retention|sweep|expir|subject|partition|tenant|reclaim|space/,
  streams: /watch|stream|consum|changes|bridge|agent|services|live-quer|replicate|machines|import|export/,
  data: /packages\/(?:client|app|merging|value)|sql|schema|index|list|stored-data|values|once|stock|bank|contended|callers|excerpt|results|error-cop|cache|deployments|slow-lines/,
  sums: /sum|amount|poll|statistic|proof|prover|circuit|ceremony|crypto|cells/,
  audit:
    /audit|verif|disclos|export|receipt|witness|viewer|page|mirror|trail|mutations|blind|false-answers|faulty|dishonest|hostile/,
  consensus:
    /raft|packages\/(?:server|machine)|group|member|placement|move|merges|nodes|leaving|replaced|network|clocks|explore|simulation|verdict|faults|model/,
  disks: /storage|disk|bits|flip|crash|damage|database|synced|processes|repair|formats|parsers/,
  deploy:
    /install|helm|container|image|guest|hosts|addresses|alerts|service|proxies|runtimes|browser|operations|local-node|reload|traces|bad-start|tables|cluster\/|\/up\./,
  command: /\bcli\b|argument|questions|pipes|slips|tutorial|readme|guide|example|docs|first-client|promise-counts/,
  upgrade: /upgrade|release|older|mixed|rules/,
}

/** The mutants and the test with a million entries are parts of their own. */
export function testFiles(): string[] {
  const exclude = ['**/node_modules/**', 'test/released/*/**', 'test/platforms/**', '**/mutants/**', '**/million-*']
  return globSync('{packages,test,examples}/**/*.test.ts', { cwd: join(import.meta.dirname, '..'), exclude })
}

if (import.meta.main) {
  const pattern = areas[process.argv[2]!]!
  for (const file of testFiles()) if (pattern.test(file)) console.log(file)
}
