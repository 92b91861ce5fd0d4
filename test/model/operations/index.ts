/** All operations, by the names that steps have. */
import { access } from './access.ts'
import { agent } from './agent.ts'
import { backups } from './backups.ts'
import { cancelledMoves } from './cancelled-moves.ts'
import { cluster } from './cluster.ts'
import { custody } from './custody.ts'
import { disclosing } from './disclosing.ts'
import { dishonest } from './dishonest.ts'
import { erasing } from './erasing.ts'
import { exporting } from './exporting.ts'
import { recordExports } from './record-exports.ts'
import { files } from './files.ts'
import { followedBackups } from './followed-backups.ts'
import { following } from './following.ts'
import { identities } from './identities.ts'
import { indexes } from './indexes.ts'
import { keys } from './keys.ts'
import { lostValues } from './lost-values.ts'
import { machines } from './machines.ts'
import { nodes } from './nodes.ts'
import type { Operation } from './operation.ts'
import { owners } from './owners.ts'
import { partitions } from './partitions.ts'
import { permanentLogs } from './permanent-logs.ts'
import { polls } from './polls.ts'
import { racing } from './racing.ts'
import { reads } from './reads.ts'
import { replicated } from './replicated.ts'
import { rescues } from './rescues.ts'
import { restoredProgress } from './restored-progress.ts'
import { retention } from './retention.ts'
import { rights } from './rights.ts'
import { rules } from './rules.ts'
import { schema } from './schema.ts'
import { tenants } from './tenants.ts'
import { thefts } from './thefts.ts'
import { stateDamage } from './state-damage.ts'
import { statistics } from './statistics.ts'
import { fullDisks } from './full-disks.ts'
import { trailDamage } from './trail-damage.ts'
import { trailIndex } from './trail-index.ts'
import { transactions } from './transactions.ts'
import { undoing } from './undoing.ts'
import { views } from './views.ts'
import { writes } from './writes.ts'

const ofApplications = [
  writes,
  reads,
  following,
  racing,
  owners,
  erasing,
  partitions,
  retention,
  polls,
  statistics,
  rules,
  transactions,
  files,
  indexes,
  views,
  tenants,
  permanentLogs,
  machines,
  replicated,
  agent,
  undoing,
]
const ofOutsiders = [disclosing, exporting, recordExports, dishonest]
const ofOperators = [
  keys,
  schema,
  custody,
  rights,
  rescues,
  access,
  thefts,
  identities,
  cluster,
  cancelledMoves,
  nodes,
  trailIndex,
  fullDisks,
  stateDamage,
  trailDamage,
  lostValues,
  backups,
  followedBackups,
  restoredProgress,
]

export const operations: Readonly<Record<string, Operation>> = Object.fromEntries(
  [...ofApplications, ...ofOutsiders, ...ofOperators].flatMap((each) =>
    Object.entries(each as Record<string, Operation>),
  ),
)
